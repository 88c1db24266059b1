//! Effects: what a command changed, as the deterministic commands that make the same change
//! anywhere. They form one stream of bytes with one offset; replicas, the backlog and the
//! append-only file all read that stream.
//!
//! A handler says only *that* it changed something; then its own request is the effect, copied
//! as it came. Where a replay of the request would not give the same result (it depends on
//! time, chance or what had expired) the handler says what to replay in its place.
//!
//! ```text
//! one command                 its effects in the stream
//! SET k v                     SET k v
//! SPOP s                      SREM s m
//! GET k (k had expired)       DEL k
//! SET k v EX 10               SET k v PXAT 1735689600000
//! MULTI … EXEC                MULTI  effects of each command  EXEC
//! ```

use base::kind::Feature;
use keyspace::size_class;
use resp::Inserts;
use std::ops::Range;

/// A buffer larger than this is given back to the allocator after use.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// A message that would bring the deferred ones beyond this size enters the stream at once, and they with it.
const DEFERRED_BYTES_MAX: usize = 64 << 10;

/// The commands of one step, collected while it runs.
#[derive(Debug, Default)]
pub struct Effects {
    /// How many keys or elements were changed; counts towards `save` points.
    pub dirty: u64,
    verbatim: Verbatim,
    bytes: Vec<u8>,
    /// Encoded commands in `bytes`, each with its database; those before the request's own place.
    commands: Vec<(usize, Range<usize>)>,
    /// How many of `commands` come before the request itself.
    before: usize,
    /// A long value that belongs into the last of `commands`, with its place in that.
    inserts: Inserts,
}

/// Whether the request itself is an effect.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Verbatim {
    /// If it changed anything.
    #[default]
    IfDirty,
    /// Even if it changed nothing.
    Always,
    /// No: other commands take its place, or nothing does.
    Never,
}

impl Effects {
    /// `n` keys or elements were changed.
    #[inline]
    pub fn changed(&mut self, n: u64) {
        self.dirty += n;
    }

    fn push<'a>(&mut self, db: usize, words: impl ExactSizeIterator<Item = &'a [u8]>) {
        let start = self.bytes.len();
        resp::encode_command(&mut self.bytes, words);
        self.commands.push((db, start..self.bytes.len()));
    }

    /// This command takes the request's place; called again, it adds another one.
    pub fn rewrite(&mut self, db: usize, args: &[&[u8]]) {
        self.rewrite_words(db, args.iter().copied());
    }

    /// [`Effects::rewrite`] for words that are not in a slice.
    pub fn rewrite_words<'a>(&mut self, db: usize, words: impl ExactSizeIterator<Item = &'a [u8]>) {
        self.verbatim = Verbatim::Never;
        self.push(db, words);
    }

    /// This encoded command, with a long value that is shared, takes the request's place. It is the last effect of its step.
    pub(crate) fn rewrite_shared(&mut self, db: usize, command: &[u8], inserts: Inserts) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(command);
        self.commands.push((db, start..self.bytes.len()));
        self.verbatim = Verbatim::Never;
        self.inserts = inserts;
    }

    /// Copies the shared value into its command.
    fn copy_shared(&mut self) {
        let inserts = std::mem::take(&mut self.inserts);
        let Some((_, range)) = self.commands.last_mut() else { return };
        let command = self.bytes.split_off(range.start);
        self.bytes.reserve(command.len() + inserts.len());
        inserts.read(&command, |bytes| self.bytes.extend_from_slice(bytes));
        range.end = self.bytes.len();
    }

    /// This command precedes the request.
    pub fn before(&mut self, db: usize, args: &[&[u8]]) {
        debug_assert!(self.before == self.commands.len(), "what precedes is said before what follows");
        self.push(db, args.iter().copied());
        self.before = self.commands.len();
    }

    /// This command follows the request.
    pub fn after(&mut self, db: usize, args: &[&[u8]]) {
        self.push(db, args.iter().copied());
    }

    /// The request is not replayed, whatever it changed.
    pub fn suppress(&mut self) {
        self.verbatim = Verbatim::Never;
    }

    /// The request is replayed even though it changed no key (`PUBLISH`).
    pub fn always(&mut self) {
        self.verbatim = Verbatim::Always;
    }

    /// Whether there is nothing to propagate.
    #[inline]
    pub(crate) fn is_nothing(&self) -> bool {
        self.commands.is_empty() && !self.takes_request()
    }

    /// Whether there is something to propagate because of a change, and not because the command always is.
    #[inline]
    pub(crate) fn tell_of_change(&self) -> bool {
        self.dirty > 0 || !self.commands.is_empty()
    }

    #[inline]
    fn takes_request(&self) -> bool {
        match self.verbatim {
            Verbatim::IfDirty => self.dirty > 0,
            Verbatim::Always => true,
            Verbatim::Never => false,
        }
    }

    /// The length of the commands that are propagated for this request.
    pub(crate) fn propagated_bytes(&self, request: &[u8]) -> usize {
        self.bytes.len() + if self.takes_request() { request.len() } else { 0 }
    }

    /// Forgets everything; the next step begins.
    #[inline(always)]
    pub fn clear(&mut self) {
        self.dirty = 0;
        self.verbatim = Verbatim::IfDirty;
        if !self.commands.is_empty() {
            self.commands.clear();
            release(&mut self.bytes);
            self.before = 0;
            self.inserts = Inserts::default();
        }
    }

    /// The memory of its buffer, bytes.
    pub(crate) fn buffer_bytes(&self) -> usize {
        allocated(self.bytes.capacity())
    }

    /// Whether nothing has been reported since [`Effects::clear`].
    #[inline]
    pub(crate) fn is_clear(&self) -> bool {
        self.dirty == 0 && self.verbatim == Verbatim::IfDirty && self.commands.is_empty()
    }
}

/// Where the effects of the running command go (`redis.set_repl`). Keys that it finds expired are deleted everywhere regardless.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Into the stream, and so to replicas and the append-only file.
    #[default]
    Stream,
    /// Only into the append-only file.
    Local,
    /// Nowhere.
    Nowhere,
}

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// Empties a buffer.
#[inline]
fn release(buffer: &mut Vec<u8>) {
    buffer.clear();
    if buffer.capacity() > KEPT_BYTES_MAX {
        *buffer = Vec::new();
    }
}

fn encode_select(db: usize) -> Vec<u8> {
    let mut select = Vec::with_capacity(32);
    resp::encode_command(&mut select, [b"SELECT", db.to_string().as_bytes()].into_iter());
    select
}

/// Who reads the effects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Readers {
    /// The replication log takes the stream.
    pub log: bool,
    /// Other servers may read that log.
    pub other_servers: bool,
    /// An append-only file takes the local effects.
    pub local_file: bool,
}

/// The effects that the server has not yet taken into the replication log.
#[derive(Debug, Default)]
pub struct Stream {
    /// Whether anybody reads it; if not, nothing is encoded.
    pub enabled: bool,
    /// Where the running command's effects go.
    pub route: Route,
    /// Only the append-only file reads the stream, so Pub/Sub messages stay out of it.
    pub drops_messages: bool,
    /// There is an append-only file that wants `local`.
    keeps_local: bool,
    /// `keeps_local`, or effects are tapped. One flag stands for both, because every write asks.
    has_other_reader: bool,
    /// Effects that are not in the stream, each with the offset where it belongs: a replica's own writes, and [`Route::Local`].
    pub local: Vec<(u64, Vec<u8>)>,
    /// The memory of the commands in `local`, unless the server has emptied it since.
    local_bytes: usize,
    /// On a replica, the database that its primary's stream has selected. Local effects select it again when they end.
    pub followed_db: usize,
    /// Encoded commands, but for the long values that are shared with the data: [`Stream::read`] has those too.
    pub bytes: Vec<u8>,
    inserts: Inserts,
    /// The replication offset of the end of `bytes`.
    pub end_offset: u64,
    /// The database that a reader of the stream has selected at its end.
    selected: Option<usize>,
    /// The commands of the transaction that is running: how many, and their bytes with the SELECTs between them.
    transaction: Option<Transaction>,
    /// For each [`Feature`]: the stream has had a command for it, which old replicas do not know.
    has_newer_commands: [bool; Feature::COUNT],
    /// A copy of all effects while slots are exported: runs of commands, each with its database.
    tapped: Option<Vec<(usize, Vec<u8>)>>,
    /// No reader has a subscriber, so messages may wait.
    may_defer_messages: bool,
    /// Messages that enter the stream with its next command, so that they share that command's sync.
    deferred: Vec<u8>,
    /// There is a transaction or a deferred message, or effects are tapped. One flag stands for all, because every write asks.
    is_diverted: bool,
    /// The offsets of the last `SELECT` that has followed a transaction.
    trailing_select: Range<u64>,
}

/// The end of the stream before a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    /// The offset of the first byte that the server had not taken.
    first: u64,
    offset: u64,
    index: usize,
}

/// A transaction's commands, kept until its end tells whether they are several.
#[derive(Debug, Default)]
struct Transaction {
    /// Transactions that have begun inside this one and not ended: a script in EXEC, a command with several effects in a script.
    inner: usize,
    commands: usize,
    has_select: bool,
    bytes: Vec<u8>,
    /// Local effects, each with its place in `bytes`.
    local: Vec<(u64, Vec<u8>)>,
    local_bytes: usize,
}

impl Stream {
    /// Whether replicas, the append-only file or an export of slots read effects. If not, a handler may skip building them.
    #[inline]
    pub fn is_read(&self) -> bool {
        self.enabled | self.has_other_reader
    }

    /// From now on these read the effects.
    pub(crate) fn set_readers(&mut self, readers: Readers) {
        if readers.log && !self.enabled {
            self.forget_selected();
            self.enabled = true;
        } else if !readers.log && self.enabled {
            self.stop();
        }

        self.drops_messages = !readers.other_servers;
        self.keeps_local = readers.local_file;
        self.has_other_reader = readers.local_file || self.tapped.is_some();
    }

    /// The copied effects since the last call. Effects are copied only while `keeps` is set.
    pub(crate) fn take_tapped(&mut self, keeps: bool) -> Vec<(usize, Vec<u8>)> {
        self.has_other_reader = keeps || self.keeps_local;
        self.is_diverted = keeps || self.transaction.is_some() || self.has_deferred_messages();
        std::mem::replace(&mut self.tapped, keeps.then(Vec::new)).unwrap_or_default()
    }

    /// The route does not matter here: the keys move as this server has them.
    fn tap(&mut self, effects: &Effects, db: usize, request: &[u8]) {
        let Some(tapped) = &mut self.tapped else { return };
        let (before, after) = effects.commands.split_at(effects.before);
        let encoded = |(db, range): &(usize, Range<usize>)| (*db, &effects.bytes[range.clone()]);
        let own = effects.takes_request().then_some((db, request));

        for (db, command) in before.iter().map(encoded).chain(own).chain(after.iter().map(encoded)) {
            match tapped.last_mut() {
                Some((last, bytes)) if *last == db => bytes.extend_from_slice(command),
                Some(_) | None => tapped.push((db, command.into())),
            }
        }
    }

    /// The database that a reader at the stream's end has selected, if any.
    pub fn selected(&self) -> Option<usize> {
        self.selected
    }

    /// A reader begins at the end: the next command selects its database first.
    pub fn forget_selected(&mut self) {
        self.selected = None;
        self.has_newer_commands = [false; Feature::COUNT];
    }

    /// Whether a running transaction has changed the data, and its commands have not reached the stream yet.
    pub fn has_pending_commands(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.commands > 0)
    }

    /// Nobody reads the stream from here on. The commands of a running transaction are lost, although the data has their changes.
    fn stop(&mut self) {
        self.enabled = false;
        self.deferred.clear();
        self.selected = None;
        if let Some(transaction) = &mut self.transaction {
            transaction.bytes.clear();
            transaction.commands = 0;
            for (place, _) in &mut transaction.local {
                *place = 0;
            }
        }
    }

    /// The next effects include a command that old replicas do not know. They discard its whole transaction, so from now on a `SELECT`
    /// inside one is repeated after it, or they would apply later writes to the wrong database. Returns whether it is the first one
    /// since a reader began.
    pub fn note_newer_command(&mut self, feature: Feature) -> bool {
        if !self.enabled {
            return false;
        }

        let was_noted = std::mem::replace(&mut self.has_newer_commands[feature as usize], true);
        !was_noted
    }

    /// The size of the effects that wait for the end of the running transaction, bytes.
    pub fn pending_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.bytes.len() + transaction.local_bytes)
    }

    /// Passes the encoded commands to `take`, piece by piece, and returns their length.
    #[inline]
    pub fn read(&self, take: impl FnMut(&[u8])) -> usize {
        self.inserts.read(&self.bytes, take);
        self.bytes.len() + self.inserts.len()
    }

    /// The server has taken the commands into the replication log.
    pub fn clear_bytes(&mut self) {
        self.inserts = Inserts::default();
        self.trailing_select = 0..0;
        release(&mut self.bytes);
    }

    /// The memory of the effects that the server has not taken yet, bytes.
    pub(crate) fn buffer_bytes(&self) -> usize {
        let local = if self.local.is_empty() { 0 } else { self.local_bytes };
        allocated(self.bytes.capacity())
            + allocated(self.deferred.capacity())
            + local
            + allocated(self.local.capacity() * size_of::<(u64, Vec<u8>)>())
    }

    /// Tells the append-only file that the primary's running command is skipped, so that a start skips it too, whatever the settings are then.
    pub(crate) fn note_skipped_write(&mut self) {
        if self.keeps_local {
            self.push_local(self.end_offset, persist::AOF_SKIPS.to_vec());
        }
    }

    fn push_local(&mut self, offset: u64, bytes: Vec<u8>) {
        let before = if self.local.is_empty() { 0 } else { self.local_bytes };
        self.local_bytes = before + allocated(bytes.capacity());
        self.local.push((offset, bytes));
    }

    /// Whether a step is under way.
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Everything until [`Stream::end_transaction`] is one atomic step, or a part of one that has begun already.
    pub fn begin_transaction(&mut self) {
        self.is_diverted = true;
        match &mut self.transaction {
            Some(outer) => outer.inner += 1,
            none => *none = Some(Transaction::default()),
        }
    }

    /// The step that began last has ended. A single command is atomic by itself and gets no MULTI. Whether anything was written.
    pub fn end_transaction(&mut self) -> bool {
        if let Some(outer) = self.transaction.as_mut().filter(|transaction| transaction.inner > 0) {
            outer.inner -= 1;
            return false;
        }

        let Some(transaction) = self.transaction.take() else { return false };
        self.is_diverted = self.tapped.is_some() || self.has_deferred_messages();

        let is_wrapped = transaction.commands > 1;
        let is_wrapped_locally = !is_wrapped && transaction.commands + transaction.local.len() > 1;
        let wrap = |stream: &mut Self, word: &[u8]| {
            if is_wrapped {
                stream.append(word);
            } else if is_wrapped_locally {
                stream.push_local(stream.end_offset, word.into());
            }
        };

        wrap(self, MULTI);
        for (place, bytes) in transaction.local {
            self.push_local(self.end_offset + place, bytes);
        }
        self.append(&transaction.bytes);
        wrap(self, EXEC);

        if let Some(db) = self.selected
            && is_wrapped
            && transaction.has_select
            && self.has_newer_commands.contains(&true)
        {
            let start = self.end_offset;
            self.select(db);
            self.trailing_select = start..self.end_offset;
        }
        transaction.commands > 0
    }

    /// The present end.
    #[inline]
    pub(crate) fn mark(&self) -> Mark {
        let first = self.end_offset.wrapping_sub((self.bytes.len() + self.inserts.len()) as u64);
        Mark { first, offset: self.end_offset, index: self.bytes.len() }
    }

    /// If the stream has grown since `mark`, puts a command before the new ones, and returns true. `append` gets their
    /// length up to the end of the last one that changes anything, and appends the command.
    #[inline]
    pub(crate) fn precede(&mut self, mut mark: Mark, append: impl FnOnce(u64, &mut Vec<u8>)) -> bool {
        // A transaction is kept until its end, so the server has taken nothing of the request's own effects.
        let Mark { first, .. } = self.mark();
        if mark.first != first {
            mark = Mark { first, offset: first, index: 0 };
        }

        let end =
            if self.trailing_select.end == self.end_offset { self.trailing_select.start } else { self.end_offset };
        if self.bytes.len() == mark.index || end <= mark.offset {
            return false;
        }

        let old_len = self.bytes.len();
        append(end - mark.offset, &mut self.bytes);
        let added = self.bytes.len() - old_len;
        self.bytes[mark.index..].rotate_right(added);
        self.end_offset += added as u64;

        if !self.inserts.is_empty() {
            let later = self.inserts.split_off(mark.index);
            self.inserts.append(mark.index + added, later);
        }
        for (offset, _) in self.local.iter_mut().rev().take_while(|(offset, _)| *offset > mark.offset) {
            *offset += added as u64;
        }
        true
    }

    #[inline]
    fn append(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.end_offset += bytes.len() as u64;
    }

    /// Bytes that are no command of ours: a heartbeat to replicas.
    pub fn append_raw(&mut self, bytes: &[u8]) {
        self.append_deferred_messages();
        self.append(bytes);
    }

    /// Says whether further messages may wait.
    #[inline]
    pub(crate) fn allow_deferring(&mut self, is_allowed: bool) {
        self.may_defer_messages = is_allowed;
    }

    /// Whether messages may wait.
    pub fn may_defer_messages(&self) -> bool {
        self.may_defer_messages
    }

    /// Keeps a `PUBLISH` for later, if that is allowed. Returns whether it did.
    #[inline]
    pub(crate) fn defer_message(&mut self, request: &[u8]) -> bool {
        let fits = self.deferred.len() + request.len() <= DEFERRED_BYTES_MAX;
        if !self.may_defer_messages || !fits || self.transaction.is_some() {
            return false;
        }

        self.deferred.extend_from_slice(request);
        self.is_diverted = true;
        true
    }

    #[inline]
    pub(crate) fn has_deferred_messages(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// An open transaction is later than these messages, and reaches the stream only at its end.
    #[inline]
    pub(crate) fn append_deferred_messages(&mut self) {
        if self.has_deferred_messages() {
            self.end_offset += self.deferred.len() as u64;
            self.bytes.append(&mut self.deferred);
            self.is_diverted = self.tapped.is_some() || self.transaction.is_some();
        }
    }

    #[inline(always)]
    fn command(&mut self, db: usize, bytes: &[u8]) {
        if self.selected != Some(db) {
            self.select(db);
        }
        match &mut self.transaction {
            None => self.append(bytes),
            Some(transaction) => {
                transaction.commands += 1;
                transaction.bytes.extend_from_slice(bytes);
            }
        }
    }

    #[cold]
    fn select(&mut self, db: usize) {
        let select = encode_select(db);
        match &mut self.transaction {
            None => self.append(&select),
            Some(transaction) => {
                transaction.has_select = true;
                transaction.bytes.extend_from_slice(&select);
            }
        }
        self.selected = Some(db);
    }

    /// Gives the append-only file alone a command that needs no database.
    pub(super) fn tell_file(&mut self, words: &[&[u8]]) {
        let mut command = Vec::new();
        resp::encode_command(&mut command, words.iter().copied());
        self.send(Route::Local, 0, &command);
    }

    #[inline]
    fn send(&mut self, route: Route, db: usize, bytes: &[u8]) {
        match route {
            Route::Stream if self.enabled => self.command(db, bytes),
            Route::Stream | Route::Local if self.keeps_local => self.keep_local(db, bytes),
            Route::Stream | Route::Local | Route::Nowhere => {}
        }
    }

    #[cold]
    fn keep_local(&mut self, db: usize, command: &[u8]) {
        let stream_db = if self.enabled { self.selected } else { Some(self.followed_db) };
        let back = stream_db.filter(|stream_db| *stream_db != db).map(encode_select).unwrap_or_default();
        let bytes = [&encode_select(db), command, &back].concat();

        match &mut self.transaction {
            None => self.push_local(self.end_offset, bytes),
            Some(transaction) => {
                transaction.local_bytes += bytes.len();
                transaction.local.push((transaction.bytes.len() as u64, bytes));
            }
        }
    }

    /// Writes a step's effects; `request` is the request as it came. Says whether any byte was written.
    #[inline(always)]
    pub fn record(&mut self, effects: &mut Effects, db: usize, request: &[u8]) -> bool {
        if !self.is_read() || effects.is_nothing() {
            return false;
        }

        let takes_request = effects.takes_request();
        if effects.commands.is_empty() && !self.is_diverted && self.enabled {
            self.command(db, request);
            return true;
        }
        self.record_many(effects, db, request, takes_request);
        true
    }

    #[cold]
    fn record_many(&mut self, effects: &mut Effects, db: usize, request: &[u8], takes_request: bool) {
        self.append_deferred_messages();
        if !effects.inserts.is_empty() {
            if effects.commands.len() == 1 && !self.is_diverted && self.enabled && self.route == Route::Stream {
                self.command(db, &effects.bytes);
                self.end_offset += effects.inserts.len() as u64;
                let start = self.bytes.len() - effects.bytes.len();
                return self.inserts.append(start, std::mem::take(&mut effects.inserts));
            }
            effects.copy_shared();
        }

        self.tap(effects, db, request);
        let several = effects.commands.len() + usize::from(takes_request) > 1;
        let wrap = several && self.transaction.is_none();
        if wrap {
            self.begin_transaction();
        }

        let (before, after) = effects.commands.split_at(effects.before);
        for (db, range) in before {
            self.send(Route::Stream, *db, &effects.bytes[range.clone()]);
        }
        if takes_request {
            self.send(self.route, db, request);
        }
        for (db, range) in after {
            self.send(self.route, *db, &effects.bytes[range.clone()]);
        }

        if wrap {
            self.end_transaction();
        }
    }
}

/// The memory that the allocator sets aside for a buffer of this capacity.
pub fn allocated(capacity: usize) -> usize {
    if capacity == 0 { 0 } else { size_class(capacity) }
}

/// What the steps of a command have propagated.
#[cfg(debug_assertions)]
#[derive(Debug, Default)]
pub(crate) struct Propagated {
    /// Anything.
    pub anything: bool,
    /// Because of a change.
    pub change: bool,
    /// A change that the command itself made, and not time.
    pub own_change: bool,
}

#[cfg(debug_assertions)]
impl Propagated {
    /// A step ends with these effects.
    pub(crate) fn note(&mut self, effects: &Effects) {
        self.anything |= !effects.is_nothing();
        self.change |= effects.tell_of_change();
        self.own_change |= effects.dirty > 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs steps on a stream and gives the words of each command in it.
    fn check(steps: impl FnOnce(&mut Stream), expected: &[&str]) {
        let mut stream = Stream { enabled: true, ..Stream::default() };
        steps(&mut stream);
        assert_eq!(stream.end_offset, stream.bytes.len() as u64);
        let (mut found, mut at) = (vec![], 0);
        while let Some((resp::Value::Array(words), len)) = resp::parse_value(&stream.bytes[at..]).unwrap() {
            let words: Vec<_> =
                words.iter().map(|w| String::from_utf8_lossy(w.as_bytes().unwrap()).into_owned()).collect();
            found.push(words.join(" "));
            at += len;
        }
        assert_eq!(found, expected);
    }

    fn step(stream: &mut Stream, db: usize, fill: impl FnOnce(&mut Effects)) {
        let mut effects = Effects::default();
        fill(&mut effects);
        stream.record(&mut effects, db, b"*2\r\n$3\r\nREQ\r\n$1\r\nk\r\n");
    }

    #[test]
    fn a_stream_that_stops_in_a_transaction_forgets_it() {
        let mut stream = Stream { enabled: true, ..Stream::default() };
        assert!(!stream.has_pending_commands());
        stream.begin_transaction();
        assert!(!stream.has_pending_commands(), "nothing was written");
        stream.command(0, b"*1\r\n$8\r\nFLUSHALL\r\n");
        assert!(stream.has_pending_commands());
        stream.stop();
        stream.end_transaction();
        assert!(stream.bytes.is_empty() && stream.selected().is_none());
    }

    #[test]
    fn a_request_that_changed_something_is_its_own_effect() {
        check(
            |s| {
                step(s, 0, |e| e.changed(1));
                step(s, 0, |_| {});
                step(s, 3, |e| e.changed(2));
                step(s, 3, |e| e.always());
            },
            &["SELECT 0", "REQ k", "SELECT 3", "REQ k", "REQ k"],
        );
    }

    #[test]
    fn several_effects_are_one_atomic_step() {
        check(
            |s| {
                step(s, 0, |e| {
                    e.before(0, &[b"DEL", b"old"]);
                    e.changed(1);
                });
                step(s, 0, |e| e.rewrite(0, &[b"SREM", b"s", b"m"]));
                step(s, 0, |e| {
                    e.changed(1);
                    e.suppress();
                });
            },
            &["MULTI", "SELECT 0", "DEL old", "REQ k", "EXEC", "SREM s m"],
        );
    }

    #[test]
    fn what_a_muted_command_finds_expired_is_told() {
        check(
            |s| {
                s.begin_transaction();
                s.route = Route::Nowhere;
                step(s, 0, |e| {
                    e.before(0, &[b"DEL", b"old"]);
                    e.changed(1);
                });
                s.route = Route::Stream;
                s.end_transaction();
            },
            &["SELECT 0", "DEL old"],
        );
    }

    #[test]
    fn transactions_inside_others_are_part_of_these() {
        check(
            |s| {
                s.begin_transaction();
                step(s, 0, |e| e.changed(1));
                s.begin_transaction();
                step(s, 0, |e| {
                    e.before(0, &[b"DEL", b"old"]);
                    e.changed(1);
                });
                s.end_transaction();
                step(s, 0, |e| e.changed(1));
                s.end_transaction();
                step(s, 0, |e| e.changed(1));
            },
            &["MULTI", "SELECT 0", "REQ k", "DEL old", "REQ k", "REQ k", "EXEC", "REQ k"],
        );
    }

    #[test]
    fn a_transaction_is_written_only_if_it_had_effects() {
        check(
            |s| {
                s.begin_transaction();
                step(s, 1, |_| {});
                s.end_transaction();
                s.begin_transaction();
                step(s, 1, |e| e.changed(1));
                s.end_transaction();
                s.begin_transaction();
                step(s, 1, |e| e.changed(1));
                step(s, 2, |e| e.rewrite(2, &[b"A"]));
                s.end_transaction();
            },
            &["SELECT 1", "REQ k", "MULTI", "REQ k", "SELECT 2", "A", "EXEC"],
        );
    }
}
