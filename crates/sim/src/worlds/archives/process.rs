//! An archiver's process: the real core, with simulated links, spool files and uploads.

use super::source::{Primary, Source, Standing, snapshot};
use super::store::Memory;
use super::watch::{SURVEY_MS, Watch};
use super::world::Seen;
use archive::catalog::Catalog;
use archive::name::Base;
use archive::note::Notes;
use archive::object::Writer;
use archive::store::Entry;
use archive::upkeep::{Policy, RetentionNeeds, Upkeep, delete_old_notes};
use archive::{Action, Archiver, Ask, Break, Clock, FileId, Name, Now, Origin, Position, Settings, ShardId, Store};
use base::rng::Rng;
use std::collections::BTreeMap;

/// The spool's whole files, which outlive a crash.
pub type Files = BTreeMap<FileId, (Name, Vec<u8>)>;

/// What the world lets a process do at present.
#[derive(Clone, Copy)]
pub struct Weather {
    pub backlog: u64,
    pub upload_ms_max: u64,
    pub is_rough: bool,
    pub alters: bool,
    pub spools_bases: bool,
}

struct Transfer {
    base: Base,
    bytes: Vec<u8>,
    starts_chain: bool,
    done_ms: i64,
}

struct Link {
    id: ShardId,
    /// The shard's [`Primary::life`].
    life: usize,
    /// What the server has sent.
    sent: Option<Position>,
    stalled_until_ms: i64,
    transfer: Option<Transfer>,
    sample_ms: i64,
}

impl Link {
    /// `None` once the shard with this number has been removed.
    fn primary<'a>(&self, number: usize, source: &'a Source) -> Option<&'a Primary> {
        Some(&source.primaries[number]).filter(|own| own.life == self.life && own.standing != Standing::Removed)
    }
}

pub struct Process {
    pub core: Archiver,
    pub watch: Watch,
    clock: Clock,
    /// The clock's last reading.
    pub now: Now,
    /// How far the system's clock is wrong.
    pub clock_error_ms: i64,
    drafts: BTreeMap<FileId, Vec<u8>>,
    pub files: Files,
    /// By the numbers of their shards.
    links: BTreeMap<usize, Link>,
    shards_so_far: u32,
    /// When it next looks for a conversion, and for shards that have come or gone.
    survey_ms: i64,
    uploads: Vec<(i64, FileId, Name)>,
    upkeep: Option<(Upkeep, Vec<(ShardId, Position)>)>,
    upkeep_ms: i64,
}

impl Process {
    /// `None` while the store does not answer, or the archive's group is not found.
    pub fn start(
        now_ms: i64,
        clock_error_ms: i64,
        place: u64,
        settings: Settings,
        files: &Files,
        source: &Source,
        store: &Memory,
    ) -> Option<Self> {
        let entry = |(file, (name, bytes)): (&FileId, &(Name, Vec<u8>))| {
            (*file, Entry { name: *name, bytes: bytes.len() as u64 })
        };
        let left: Vec<(FileId, Entry)> = files.iter().map(entry).collect();
        let (left, catalog) = archive::recover(&Catalog::new(store.list().ok()?), left);
        let watch = Watch::start(now_ms, place, source, &catalog, &Notes::load(store).ok()?)?;
        let mut clock = Clock::new(now_ms + clock_error_ms, now_ms);
        let now = clock.read(now_ms + clock_error_ms, now_ms);
        // Without the skips of earlier runs, retention deletes the most that it ever may.
        let newest_ms = catalog.entries().iter().map(|entry| entry.name.period().last_ms).max();
        clock.resume_from(newest_ms, archive::Skips::default());
        let core = Archiver::new(Settings { scope: source.scope(), ..settings }, now, &left);
        let files = left.iter().map(|(file, _)| (*file, files[file].clone())).collect();
        let mut process = Self {
            core,
            watch,
            clock,
            now,
            clock_error_ms,
            drafts: BTreeMap::new(),
            files,
            links: BTreeMap::new(),
            shards_so_far: 0,
            survey_ms: now_ms,
            uploads: Vec::new(),
            upkeep: None,
            upkeep_ms: now_ms,
        };
        process.follow_shards(source, &catalog);
        Some(process)
    }

    /// Follows a conversion, and the shards that have come or gone. New shards continue from what `catalog` has.
    fn follow_shards(&mut self, source: &Source, catalog: &Catalog) {
        self.links.retain(|number, link| {
            let has_left = link.primary(*number, source).is_none();
            if has_left {
                self.core.remove_shard(self.now, link.id);
            }
            !has_left
        });
        if self.core.scope() != source.scope() && !self.core.change_scope(self.now, source.scope()) {
            return;
        }

        for (number, primary) in source.shards() {
            if self.links.contains_key(&number) {
                continue;
            }
            let id = ShardId(self.shards_so_far);
            self.shards_so_far += 1;
            let route = catalog.tip(primary.id).or_else(|| catalog.tip(primary.second?.id));
            self.core.add_shard(self.now, id, route.as_ref());
            let link = Link { id, life: primary.life, sent: None, stalled_until_ms: 0, transfer: None, sample_ms: 0 };
            self.links.insert(number, link);
        }
    }

    /// The shards that it follows.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.links.values().map(|link| link.id)
    }

    fn link(&mut self, shard: usize) -> &mut Link {
        self.links.get_mut(&shard).unwrap()
    }

    pub fn spool_bytes(&self) -> u64 {
        self.drafts
            .values()
            .chain(self.files.values().map(|(_, bytes)| bytes))
            .map(|bytes| bytes.len().max(4096) as u64)
            .sum()
    }

    fn carry_out(&mut self) {
        for action in self.core.take_actions() {
            match action {
                Action::Append { draft, bytes } => self.drafts.entry(draft).or_default().extend(bytes),
                Action::Truncate { draft, len } => self.drafts.get_mut(&draft).unwrap().truncate(len as usize),
                Action::Seal { draft, file, name } => {
                    assert!(self.files.insert(file, (name, self.drafts.remove(&draft).unwrap())).is_none())
                }
                Action::Remove { file, name } => assert_eq!(self.files.remove(&file).unwrap().0, name),
            }
        }
    }

    pub fn step(
        &mut self,
        now_ms: i64,
        source: &Source,
        store: &Memory,
        weather: Weather,
        rng: &mut Rng,
        seen: &mut Seen,
    ) {
        self.now = self.clock.read(now_ms + self.clock_error_ms, now_ms);
        if now_ms >= self.survey_ms {
            self.survey_ms = now_ms + SURVEY_MS;
            self.follow_shards(source, &Catalog::default());
        }
        for shard in self.links.keys().copied().collect::<Vec<_>>() {
            self.step_base(now_ms, shard, store, weather, rng);
            // The servers of a removed shard are gone, and a link refuses a server in the other mode.
            if self.links[&shard].primary(shard, source).is_none() || self.core.scope() != source.scope() {
                if self.link(shard).sent.take().is_some() {
                    self.core.handle_link_lost(self.now, self.links[&shard].id);
                }
                continue;
            }

            self.step_link(now_ms, shard, source, weather, rng, seen);
            if now_ms >= self.links[&shard].sample_ms
                && source.primaries[shard].down_until_ms <= now_ms
                && self.watch.has_found(source)
            {
                self.link(shard).sample_ms = now_ms + 200 + rng.below(150) as i64;
                let id_of = |number| {
                    self.links.get(&number).filter(|link| link.primary(number, source).is_some()).map(|link| link.id)
                };
                self.core.handle_sample(self.now, self.links[&shard].id, source.sample(self.now.ms, shard, &id_of));
            }
        }
        self.core.handle_tick(self.now);
        self.carry_out();
        while let Some((file, name)) = self.core.next_upload(self.now) {
            self.uploads.push((now_ms + rng.below(weather.upload_ms_max) as i64, file, name));
        }
        for (_, file, name) in self.uploads.extract_if(.., |(done_ms, ..)| *done_ms <= now_ms) {
            self.core.handle_upload(self.now, file, store.upload(&name, self.files[&file].1.clone(), seen).is_ok());
        }
        self.carry_out();
    }

    /// `at_ms` is the archive's time.
    fn begin_base(&mut self, at_ms: i64, shard: usize, source: &Source, starts_chain: bool, rng: &mut Rng) {
        let (primary, now_ms) = (&source.primaries[shard], source.now_ms() + at_ms - self.now.ms);
        let unit = primary.saved_unit(now_ms - source.save_age_ms);
        let position = Position { id: primary.id, offset: unit.end };
        let (base, mut writer) = (self.core.name_base(at_ms, position, Some(primary.position())), Writer::default());
        let bytes = [writer.snapshot(&snapshot(&unit.data)), writer.finish(&Name::Base(base))].concat();
        self.link(shard).transfer =
            Some(Transfer { base, bytes, starts_chain, done_ms: now_ms + rng.below(1500) as i64 });
    }

    fn step_base(&mut self, now_ms: i64, shard: usize, store: &Memory, weather: Weather, rng: &mut Rng) {
        let link = self.links.get_mut(&shard).unwrap();
        let id = link.id;
        let Some(Transfer { base, bytes, starts_chain, .. }) =
            link.transfer.take_if(|transfer| transfer.done_ms <= now_ms)
        else {
            return;
        };
        store.alters_next.set(weather.alters && !starts_chain && rng.below(3) == 0);
        let len = bytes.len() as u64;
        if starts_chain && weather.spools_bases && self.core.reserve(len) {
            let draft = self.core.new_draft();
            self.drafts.insert(draft, bytes);
            self.core.release(len);
            link.sent = Some(base.position);
            return self.core.handle_base(self.now, id, &base, len, Origin::Spooled(draft));
        }
        if store.put(&Name::Base(base), bytes).is_err() {
            return self.core.handle_base_failure(self.now, id);
        }
        self.core.handle_base(self.now, id, &base, len, if starts_chain { Origin::Link } else { Origin::Renewal });
        if starts_chain {
            link.sent = Some(base.position);
        }
    }

    fn step_link(
        &mut self,
        now_ms: i64,
        shard: usize,
        source: &Source,
        weather: Weather,
        rng: &mut Rng,
        seen: &mut Seen,
    ) {
        let (id, primary) = (self.links[&shard].id, &source.primaries[shard]);
        let link = self.links.get_mut(&shard).unwrap();
        let is_up = primary.down_until_ms <= now_ms && self.watch.has_found(source);
        if weather.is_rough && rng.below(400) == 0 {
            link.stalled_until_ms = now_ms + rng.below(5000) as i64;
        }
        if now_ms < link.stalled_until_ms || link.transfer.as_ref().is_some_and(|transfer| transfer.starts_chain) {
            return;
        }
        let Some(sent) = &mut link.sent else {
            match self.core.ask(self.now, id) {
                Ask::Wait => {}
                Ask::Resume(_) | Ask::Everything if !is_up => {}
                Ask::Resume(at) if primary.can_continue(at, weather.backlog) => {
                    seen.note("fork", at.id != primary.id);
                    self.core.handle_continue(self.now, id, Some(primary.id));
                    link.sent = Some(Position { id: primary.id, ..at });
                }
                ask @ (Ask::Resume(_) | Ask::Everything) => {
                    seen.note("full sync", ask != Ask::Everything);
                    let at_ms = self.core.handle_full_sync(self.now, id);
                    self.begin_base(at_ms, shard, source, true, rng);
                }
            }
            return;
        };
        let rest = &source.history(sent.id).unwrap().stream[sent.offset as usize..];
        let len = if rng.below(3) == 0 { rng.below(rest.len() as u64 + 1) as usize } else { rest.len() }.min(300_000);
        sent.offset += len as u64;
        let outcome = self.core.handle_bytes(self.now, id, &rest[..len]);
        assert_ne!(outcome, Err(Break::Malformed));
        seen.note("spool full", outcome == Err(Break::SpoolFull));
        let breaks = if sent.id != primary.id {
            10
        } else if len >= 256 << 10 {
            3
        } else {
            200
        };
        if outcome.is_err() || ((weather.is_rough || sent.id != primary.id) && rng.below(breaks) == 0) {
            link.sent = None;
            self.core.handle_link_lost(self.now, id);
        } else if is_up && link.transfer.is_none() && self.core.wants_base(self.now, id) {
            self.begin_base(self.now.ms, shard, source, false, rng);
        }
    }

    fn plan_round(&mut self, policy: Policy, entries: Vec<Entry>, notes: &Notes) -> Upkeep {
        let mut needs = RetentionNeeds {
            horizon_ms: self.clock.horizon_ms(policy.keep_ms),
            anchors: self.core.anchors(),
            has_no_keys: Some(<[u8]>::is_empty),
            ..RetentionNeeds::default()
        };
        notes.add_needs(&mut needs, policy.keep_ms, &self.watch.note, &self.watch.own_runs);
        Upkeep::new(&Catalog::new(entries), self.now.ms, policy.merge_ms, needs, &[])
    }

    /// Whether retention would delete something now, if the round had no merge.
    pub fn can_make_room(&mut self, policy: Policy, store: &Memory) -> bool {
        let store = store.copy();
        let mut upkeep = self.plan_round(
            Policy { merge_ms: i64::MAX, ..policy },
            store.list().unwrap(),
            &Notes::load(&store).unwrap(),
        );
        while upkeep.report().expired == 0 && upkeep.step(&store) == Ok(true) {}
        upkeep.report().expired > 0
    }

    /// Takes one step of merges and retention, and returns whether it did.
    pub fn step_upkeep(&mut self, now_ms: i64, policy: Policy, store: &Memory, alters: bool, seen: &mut Seen) -> bool {
        let Some((upkeep, stored)) = &mut self.upkeep else {
            if now_ms >= self.upkeep_ms
                && let Ok(entries) = store.list()
                && let Ok(notes) = Notes::load(store)
            {
                self.upkeep = Some((self.plan_round(policy, entries, &notes), self.core.stored()));
            }
            return false;
        };
        store.alters_next.set(alters);
        let outcome = upkeep.step(store);
        store.alters_next.set(false);
        if outcome == Ok(false) {
            self.core.handle_listing(stored, &upkeep.catalog());
            if let Ok(notes) = Notes::load(store) {
                let now_ms = self.clock.horizon_ms(policy.keep_ms) + policy.keep_ms;
                let _ = delete_old_notes(store, &notes, self.watch.note.run, now_ms, policy.keep_ms);
            }
        }
        if outcome != Ok(true) {
            seen.note("merged", upkeep.report().merged > 0);
            seen.note("expired", upkeep.report().expired > 0);
            seen.note("refused deletion", upkeep.report().refusal.is_some());
            seen.note("expired beside a lock", upkeep.report().refusal.is_some() && upkeep.report().expired > 0);
            (self.upkeep, self.upkeep_ms) = (None, now_ms + policy.merge_ms);
        }
        true
    }
}
