//! The tokens by which `XADD … IDMP` recognizes an entry that a producer sends again.
//!
//! ```text
//!   producers: tree by name ─► tokens: tree by token ─► the entry's id
//!                              order:  queue, oldest first ─► token
//! ```
//! A token expires [`Window::duration_s`] after the time in its entry's id, whether the entry still exists or not.

use super::Name;
use super::group::name_usage;
use crate::btree::{BTree, Item};
use crate::memory::Usage;
use base::stream::{SavedIdempotence, SavedProducer, StreamId, Window};

#[derive(Clone)]
struct Token {
    text: Name,
    id: StreamId,
    /// Its key in the producer's queue.
    turn: u64,
}

#[derive(Clone)]
struct Queued(Token);

#[derive(Clone)]
struct Producer {
    name: Name,
    tokens: BTree<Token>,
    order: BTree<Queued>,
}

keyed!(Token, Name, |token| &token.text);
keyed!(Queued, u64, |queued| &queued.0.turn);
keyed!(Producer, Name, |producer| &producer.name);

impl Producer {
    fn push(&mut self, text: &[u8], id: StreamId) {
        let token = Token { text: text.into(), id, turn: self.order.last().map_or(0, |last| last.0.turn + 1) };
        self.order.push_back(Queued(token.clone()));
        if let Some(old) = self.tokens.put(token) {
            self.order.take(&old.turn);
        }
    }

    fn forget_oldest(&mut self) {
        if let Some(Queued(oldest)) = self.order.pop_front() {
            self.tokens.take(&*oldest.text);
        }
    }
}

/// When the token of an entry expires, Unix milliseconds.
pub fn token_expiry(id: StreamId, window: Window) -> i64 {
    i64::try_from(id.ms).unwrap_or(i64::MAX).saturating_add(i64::from(window.duration_s) * 1000)
}

/// The idempotence state of a stream.
#[derive(Clone)]
pub struct Idempotence {
    window: Window,
    /// Each has at least one token.
    producers: BTree<Producer>,
    added: i64,
    duplicates: i64,
}

impl std::fmt::Debug for Idempotence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.to_saved().fmt(f)
    }
}

impl Idempotence {
    pub(super) fn from_saved(saved: &SavedIdempotence) -> Idempotence {
        let mut producers = BTree::new();
        for SavedProducer { name, tokens } in &saved.producers {
            let mut producer = Producer { name: name[..].into(), tokens: BTree::new(), order: BTree::new() };
            tokens.iter().for_each(|(token, id)| producer.push(token, *id));
            producers.put(producer);
        }
        Idempotence { window: saved.window, producers, added: saved.added, duplicates: saved.duplicates }
    }

    /// A copy of all of it as plain data.
    pub fn to_saved(&self) -> SavedIdempotence {
        let producer = |producer: &Producer| SavedProducer {
            name: producer.name.to_vec(),
            tokens: producer.order.iter().map(|Queued(token)| (token.text.to_vec(), token.id)).collect(),
        };
        let producers = self.producers.iter().map(producer).collect();
        SavedIdempotence { window: self.window, producers, added: self.added, duplicates: self.duplicates }
    }

    /// The stream's settings.
    pub fn window(&self) -> Window {
        self.window
    }

    /// Changes the settings, and forgets all tokens.
    pub fn set_window(&mut self, window: Window) {
        self.window = window;
        self.producers = BTree::new();
    }

    /// How many producers have tokens.
    pub fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// How many tokens there are.
    pub fn token_count(&self) -> usize {
        self.producers.iter().map(|producer| producer.order.len()).sum()
    }

    /// How many tokens were ever recorded, and how many duplicates were recognized.
    pub fn totals(&self) -> (i64, i64) {
        (self.added, self.duplicates)
    }

    /// Each producer's name with each of its tokens and that token's id, oldest first.
    pub fn tokens(&self) -> impl Iterator<Item = (&[u8], &[u8], StreamId)> {
        self.producers
            .iter()
            .flat_map(|producer| producer.order.iter().map(|Queued(token)| (&*producer.name, &*token.text, token.id)))
    }

    /// The id that is recorded for a token, even if it has expired.
    pub fn find(&self, producer: &[u8], token: &[u8]) -> Option<StreamId> {
        Some(self.producers.lookup(producer)?.tokens.lookup(token)?.id)
    }

    /// Records a token, replacing an equal one. A producer that has too many loses its oldest.
    pub fn record(&mut self, name: &[u8], token: &[u8], id: StreamId) {
        if self.producers.lookup(name).is_none() {
            self.producers.put(Producer { name: name.into(), tokens: BTree::new(), order: BTree::new() });
        }
        let producer = self.producers.lookup_mut(name).expect("the producer was found or added");
        producer.push(token, id);
        while producer.order.len() > self.window.max_size as usize {
            producer.forget_oldest();
        }
        self.added = self.added.saturating_add(1);
    }

    /// Counts an entry that was sent again.
    pub fn count_duplicate(&mut self) {
        self.duplicates = self.duplicates.saturating_add(1);
    }

    /// Forgets the tokens that have expired by `now_ms`. Returns how many, and when the next one expires.
    pub(crate) fn expire(&mut self, now_ms: i64) -> (usize, Option<i64>) {
        let window = self.window;
        let due = |producer: &Producer| Some(token_expiry(producer.order.first()?.0.id, window));
        let is_due = |producer: &Producer| due(producer).is_some_and(|at| at <= now_ms);
        let names: Vec<Name> = self.producers.iter().filter(|p| is_due(p)).map(|p| p.name.clone()).collect();
        let mut forgotten = 0;
        for name in names {
            let producer = self.producers.lookup_mut(&*name).expect("the name was just read");
            while is_due(producer) {
                producer.forget_oldest();
                forgotten += 1;
            }
            if producer.order.is_empty() {
                self.producers.take(&*name);
            }
        }
        (forgotten, self.producers.iter().filter_map(due).min())
    }

    pub(super) fn usage(&self, samples: usize, shared: bool) -> Usage {
        let each = samples / self.producers.len().max(1);
        Usage::new(size_of::<Self>(), shared)
            + self.producers.usage(samples, shared, &|producer, shared| {
                name_usage(&producer.name, shared)
                    + producer.tokens.usage(each, shared, &|token, shared| name_usage(&token.text, shared))
                    + producer.order.usage(each, shared, &|_, _| Usage::default())
            })
    }
}
