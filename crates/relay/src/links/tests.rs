use crate::api::{LinkId, Settings};
use crate::links::Links;
use crate::links::api::{Destination, Failure, LinkAction, LinkEvent, Network, Room, Woken};
use crate::links::trunks::Load;
use alloc::vec::Vec;

const FIRST: LinkId = LinkId::Session(0);
const SECOND: LinkId = LinkId::Session(1);
const TRUNK: u8 = 7;

impl Network<u8> for Room {
    fn load_of(&self, _: u8) -> Load {
        Load { channels: 0, has_room: true, received_bytes: 0, has_heartbeats: false }
    }

    fn trunk_of(&self, _: u8) -> Option<u8> {
        Some(TRUNK)
    }

    fn room(&self) -> Room {
        *self
    }

    fn is_member(&self) -> bool {
        true
    }
}

fn primary() -> Destination {
    Destination { target: ("db".into(), 1), address: ([192, 0, 2, 1], 1).into(), is_encrypted: false }
}

/// Handles an event on a server that has only its reserve left.
fn step(links: &mut Links<u8>, event: LinkEvent<u8>) -> Vec<LinkAction<u8>> {
    links.handle(0, event, &Room::Reserve);
    core::iter::from_fn(|| links.poll()).collect()
}

fn two_links_awaiting_a_trunk() -> Links<u8> {
    let mut links = Links::default();
    assert_eq!(step(&mut links, LinkEvent::Found(FIRST, primary())), [LinkAction::DialTrunk(FIRST, primary())]);
    step(&mut links, LinkEvent::TrunkDialed(FIRST, primary(), TRUNK, &Settings::default()));
    assert_eq!(step(&mut links, LinkEvent::Found(SECOND, primary())), []);
    links
}

#[test]
fn the_last_link_that_leaves_an_unreached_trunk_closes_it_and_avoids_its_address() {
    let links = &mut two_links_awaiting_a_trunk();

    assert_eq!(step(links, LinkEvent::Disconnect(FIRST)), []);
    assert_eq!(
        step(links, LinkEvent::Disconnect(SECOND)),
        [LinkAction::Avoid(primary().address), LinkAction::Close(TRUNK)]
    );
}

#[test]
fn a_link_that_was_given_up_hears_nothing_of_its_trunk() {
    let links = &mut two_links_awaiting_a_trunk();
    step(links, LinkEvent::TrunkLost(TRUNK, "refused".into()));
    assert_eq!(links.next_woken(), Some(Woken::Failed(FIRST, Failure::Broken("refused".into()))));

    step(links, LinkEvent::Disconnect(SECOND));
    assert_eq!(links.next_woken(), None);
}

#[test]
fn the_reserve_takes_the_socket_of_the_contact_but_not_of_a_session() {
    let links = &mut two_links_awaiting_a_trunk();
    step(links, LinkEvent::TrunkConnected(TRUNK));
    step(links, LinkEvent::TrunkReceived(TRUNK, b"+PONG\r\n-NOTRUNK\r\n"));
    assert_eq!(links.next_woken(), Some(Woken::Retry(FIRST, primary().target)));

    assert_eq!(step(links, LinkEvent::Found(FIRST, primary())), [LinkAction::Fail(FIRST, Failure::NoRoom)]);
    assert_eq!(
        step(links, LinkEvent::Found(LinkId::Contact, primary())),
        [LinkAction::Dial(LinkId::Contact, primary())]
    );
}
