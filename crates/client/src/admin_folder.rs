//! The admin folder that `rekindle init` writes and `REKINDLE_GROUP` names: a group's machines, its authority and its passwords.
//!
//! ```text
//!   group.conf      group NAME HOST…   the present machines
//!                   tls yes|no         yes if the line is missing
//!                   address NAME       the load balancer, if there is one
//!                   archive DEST       the archive, if there is one
//!                   data-dir DIR       the servers' data folder, if it is not the default
//!                   script-time-limit MS   that option of new machines, instead of what `group` implies
//!                   save-points yes|no     with no, new machines get `save ""`; yes if the line is missing
//!                   commit-messages yes|no     the same for `quorum-commit-messages`
//!                   maxmemory N%       what the servers of one host may use together; else their limit is implied
//!                   auth-fallback-user USER    that option of new machines, if they get it
//!                   quorum-failover-after MS   that option of new machines, instead of what `group` implies
//!                   durability disk|memory     with memory, new machines get `appendfsync everysec`
//!                   founded ID         the group ID, once `rekindle group found` has finished
//!                   shard N ID HOST…   one line for each shard, if the group has shards
//!                   removed HOST…      with shards, the machines that have left the group or shard 1
//!   ca.crt          the authority's certificate, with TLS
//!   USER.password   one line
//!   former-addresses                   earlier load balancers that the certificates still name, one on each line
//! ```
//!
//! `group.conf` has the syntax of a configuration file. The archiver's folder has the same format, with only the archiver's password.
//! A server's folder can stand in for it where the servers' login is enough: its `rekindle.conf` has the line `group`.
//! So can the application's folder, by its `proxy.conf`.

use crate::listed_quorum::ListedQuorum;
use crate::listing::Address;
use crate::shard_line::{NO_ID, ShardLine};
use crate::uri::Target;
use crate::{Login, reason};
use base::config_file::{Comment, Line, Text};
use base::group_name::GroupName;
use base::machine::{MACHINES_MAX, Machine, files};
use base::rights::Role;
use base::shard::ShardNumber;
use base::text::{as_line, quoted};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

/// The environment variable that names an admin folder.
pub const VARIABLE: &str = "REKINDLE_GROUP";
/// The file that describes the group.
pub const GROUP_FILE: &str = "group.conf";
/// A server's configuration file.
pub const SERVER_FILE: &str = "rekindle.conf";
/// The operator's own options, which a server reads last.
const LOCAL_FILE: &str = "local.conf";
/// The file with the earlier load balancers that the certificates still name.
pub const FORMER_ADDRESSES: &str = "former-addresses";
/// The length of the ID of a commit quorum.
const GROUP_ID_DIGITS: usize = 16;
/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The file that has the password of a role's user.
pub fn password_file(role: Role) -> String {
    format!("{}.password", role.user())
}

/// The address at which a machine accepts operators and other servers.
pub fn address_of(machine: &Machine) -> Address {
    Address { host: machine.host().to_owned(), port: machine.port() }
}

/// Where a write must be before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Durability {
    /// On the disks of two machines. No power cut loses it.
    #[default]
    Disk,
    /// In the memory of two machines, which is faster. If most machines lose power together, the last two seconds can be lost.
    Memory,
}

/// The contents of `group.conf`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupFile {
    /// The group's name.
    pub name: String,
    /// The present machines. There is at least one.
    pub machines: Vec<Machine>,
    /// Whether the servers speak TLS.
    pub has_tls: bool,
    /// `HOST` or `HOST:PORT` of the load balancer through which applications connect.
    pub address: Option<String>,
    /// The folder or `s3://` URL of the archive.
    pub archive: Option<String>,
    /// The servers' data folder, if the operator has chosen one.
    pub data_dir: Option<String>,
    /// The `script-time-limit` in the files of new machines, milliseconds.
    pub script_time_limit_ms: Option<u32>,
    /// Whether new machines keep the default save points. Those of groups from earlier releases do.
    pub has_save_points: bool,
    /// The `quorum-commit-messages` in the files of new machines.
    pub commits_messages: Option<bool>,
    /// The share of a host's memory that its new servers divide among them. Without it, `group` implies a limit.
    pub memory_percent: Option<u8>,
    /// The `auth-fallback-user` in the files of new machines. Groups from earlier releases have none.
    pub fallback_user: Option<String>,
    /// The `quorum-failover-after` in the files of new machines, milliseconds.
    pub failover_after_ms: Option<i64>,
    /// What decides the `appendfsync` of new machines.
    pub durability: Durability,
    /// The ID of the group that `rekindle group found` has finished founding.
    pub founded: Option<String>,
    /// The shards, in the order of their numbers. It is empty for a group without shards, and otherwise has shard 1.
    pub shards: Vec<ShardLine>,
    /// The machines that have left shard 1, or the group before it. The record of a shard has no room for them, and
    /// `rekindle group convert --undo` must keep them out.
    pub removed: Vec<Machine>,
}

/// Why a file of the folder cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The folder has no `group.conf`.
    NoAdminFolder,
    /// The folder is the application's, and the tool needs more rights.
    AppFolder,
    /// The file cannot be read, for this reason.
    Unreadable(String),
    /// The line with this number is wrong, for this reason.
    Line(usize, String),
    /// `group.conf` has no line `group`.
    NoGroup,
    /// `group.conf` has shards, but not the first.
    NoFirstShard,
    /// This machine is only in the line `group`, or only in lines `shard`.
    Unmatched(Machine),
    /// A secret's file does not consist of one line of text.
    NotOneLine,
}

/// A problem, and the file or folder that has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderError {
    /// The file or folder.
    pub path: PathBuf,
    /// What is wrong.
    pub problem: Problem,
}

impl fmt::Display for FolderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match &self.problem {
            Problem::NoAdminFolder => write!(
                f,
                "{path} is no admin directory: it has no {GROUP_FILE}. Set {VARIABLE} to the directory NAME/admin that rekindle init has written"
            ),
            Problem::AppFolder => write!(
                f,
                "{path} is no admin directory: it has only the application's login, with which rekindle cli, \
                 rekindle benchmark and rekindle group status work. Set {VARIABLE} to the directory NAME/admin"
            ),
            Problem::Unreadable(why) => write!(f, "cannot read {path}: {why}"),
            Problem::Line(number, why) => write!(f, "{path}, line {number}: {why}"),
            Problem::NoGroup => write!(f, "{path} lacks the line 'group NAME HOST…'"),
            Problem::NoFirstShard => write!(f, "{path} has shards, but lacks the line 'shard 1 ID HOST…'"),
            Problem::Unmatched(machine) => {
                write!(f, "{path} must name {machine} both in the line 'group' and in a line 'shard'")
            }
            Problem::NotOneLine => write!(f, "{path} must have the secret on one line, and nothing else"),
        }
    }
}

impl std::error::Error for FolderError {}

/// A word as a configuration file needs it: in quotes, unless it is plain.
pub fn as_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:[]@+,=%~".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) { text.to_owned() } else { quoted(text.as_bytes()) }
}

/// The words of a line, which must be text.
fn words(line: Line) -> Result<Vec<String>, String> {
    let words = line.words(Comment::After(1)).map_err(|error| error.to_string())?.words;
    words.into_iter().map(|word| String::from_utf8(word).map_err(|_| "the line is not in UTF-8".to_owned())).collect()
}

/// Reads the values of the line `group`.
fn name_and_machines(values: &[String]) -> Result<(String, Vec<Machine>), String> {
    let [name, hosts @ ..] = values else { return Err("write 'group NAME HOST…'".into()) };
    GroupName::parse(name.as_bytes()).map_err(|error| error.to_string())?;
    if name.is_empty() || !(1..=MACHINES_MAX).contains(&hosts.len()) {
        return Err(format!("write 'group NAME HOST…', with at most {MACHINES_MAX} hosts"));
    }
    Ok((name.clone(), parse_machines(hosts)?))
}

/// Reads the values of a line `shard`.
fn parse_shard(values: &[String]) -> Result<ShardLine, String> {
    let form = || format!("write 'shard NUMBER ID HOST…', with {NO_ID} as the ID of a shard that is not founded");
    let [number, id, hosts @ ..] = values else { return Err(form()) };
    let number = number.parse().map_err(|error| format!("'{}' is no shard: {error}", as_line(number)))?;

    // A forgotten ID must not swallow the first host.
    let is_id = id.len() == GROUP_ID_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_id && id != NO_ID {
        return Err(form());
    }

    let mut line = ShardLine::new(number, parse_machines(hosts)?).map_err(|error| error.to_string())?;
    line.id = is_id.then(|| id.to_ascii_lowercase());
    Ok(line)
}

fn parse_machines(hosts: &[String]) -> Result<Vec<Machine>, String> {
    let mut machines = Vec::new();
    for host in hosts {
        let machine: Machine = host.parse().map_err(|error| format!("'{}' is no machine: {error}", as_line(host)))?;
        if machines.contains(&machine) {
            return Err(format!("{machine} is named twice"));
        }
        machines.push(machine);
    }
    Ok(machines)
}

impl GroupFile {
    /// A group with TLS, and without any of the optional lines.
    pub fn new(name: String, machines: Vec<Machine>) -> Self {
        Self {
            name,
            machines,
            has_tls: true,
            address: None,
            archive: None,
            data_dir: None,
            script_time_limit_ms: None,
            has_save_points: true,
            commits_messages: None,
            memory_percent: None,
            fallback_user: None,
            failover_after_ms: None,
            durability: Durability::Disk,
            founded: None,
            shards: Vec::new(),
            removed: Vec::new(),
        }
    }

    /// Whether the group is a cluster.
    pub fn has_shards(&self) -> bool {
        !self.shards.is_empty()
    }

    /// The shard with this number.
    pub fn shard(&self, number: ShardNumber) -> Option<&ShardLine> {
        self.shards.iter().find(|line| line.number() == number)
    }

    /// The shards that have a server on a machine.
    pub fn shards_on(&self, machine: &Machine) -> Vec<ShardNumber> {
        self.shards.iter().filter(|line| line.machines().contains(machine)).map(ShardLine::number).collect()
    }

    /// The commit quorums: the shards in their order, or else the group as a whole. There is at least one.
    pub fn quorums(&self) -> Vec<ListedQuorum> {
        if self.has_shards() {
            return self.shards.iter().map(|line| ListedQuorum::of_shard(&self.name, line)).collect();
        }

        let group_name = self.name.clone();
        vec![ListedQuorum { group_name, shard: None, id: self.founded.clone(), machines: self.machines.clone() }]
    }

    /// The servers of all commit quorums, in their order.
    pub fn servers(&self) -> Vec<Machine> {
        self.quorums().iter().flat_map(ListedQuorum::servers).collect()
    }

    /// Adds or replaces a shard. The list of machines follows.
    pub fn set_shard(&mut self, line: ShardLine) {
        if let Some(old) = self.shards.first().filter(|first| first.number() == line.number()) {
            self.removed.retain(|machine| !old.machines().contains(machine));
            self.removed.extend_from_slice(old.machines());
            self.removed.retain(|machine| !line.machines().contains(machine));
        }

        self.shards.retain(|own| own.number() != line.number());
        self.shards.push(line);
        self.shards.sort_by_key(ShardLine::number);
        self.follow_shards();
    }

    /// Removes a shard other than the first, and the machines that had no other.
    pub fn remove_shard(&mut self, number: ShardNumber) {
        assert_ne!(number, ShardNumber::FIRST, "a group with shards keeps the first");
        self.shards.retain(|own| own.number() != number);
        self.follow_shards();
    }

    fn follow_shards(&mut self) {
        let used: Vec<&Machine> = self.shards.iter().flat_map(ShardLine::machines).collect();
        self.machines.retain(|machine| used.contains(&machine));
        for machine in used {
            if !self.machines.contains(machine) {
                self.machines.push(machine.clone());
            }
        }
    }

    fn check_shards(&self) -> Result<(), Problem> {
        if !self.has_shards() {
            return Ok(());
        }
        if self.shard(ShardNumber::FIRST).is_none() {
            return Err(Problem::NoFirstShard);
        }

        for machine in self.shards.iter().flat_map(ShardLine::machines).chain(&self.machines) {
            if !self.machines.contains(machine) || self.shards_on(machine).is_empty() {
                return Err(Problem::Unmatched(machine.clone()));
            }
        }
        Ok(())
    }

    /// Reads the file's contents.
    pub fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        let mut file = Self::new(String::new(), Vec::new());
        let mut seen = Vec::new();
        for line in Text::new(bytes).lines() {
            let wrong = |why| Problem::Line(line.number, why);
            let words = words(line).map_err(wrong)?;
            let Some((keyword, values)) = words.split_first() else { continue };
            let keyword = keyword.to_ascii_lowercase();
            if seen.contains(&keyword) && keyword != "shard" {
                return Err(wrong(format!("there is a line '{keyword}' already")));
            }
            file.take(&keyword, values).map_err(wrong)?;
            seen.push(keyword);
        }
        if file.machines.is_empty() {
            return Err(Problem::NoGroup);
        }

        file.shards.sort_by_key(ShardLine::number);
        file.check_shards()?;
        Ok(file)
    }

    /// Takes the group from a server's configuration file, in which a later line replaces an earlier one.
    fn take_server_options(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        for line in Text::new(bytes).lines() {
            let keyword = match &line.keyword(0)[..] {
                b"group" => "group",
                b"group-tls" => "tls",
                _ => continue,
            };

            let wrong = |why| Problem::Line(line.number, why);
            let words = words(line).map_err(wrong)?;
            self.take(keyword, words.get(1..).unwrap_or_default()).map_err(wrong)?;
        }
        Ok(())
    }

    fn take(&mut self, keyword: &str, values: &[String]) -> Result<(), String> {
        let only = || match values {
            [value] if !value.is_empty() => Ok(value.clone()),
            _ => Err(format!("'{keyword}' takes one value. Put a value with spaces in quotes")),
        };
        let yes_or_no = || -> Result<bool, String> {
            match only()?.to_ascii_lowercase().as_str() {
                "yes" => Ok(true),
                "no" => Ok(false),
                _ => Err(format!("'{keyword}' takes yes or no")),
            }
        };
        match keyword {
            "group" => (self.name, self.machines) = name_and_machines(values)?,
            "tls" => self.has_tls = yes_or_no()?,
            "address" => {
                let address = only()?;
                address.parse::<Machine>().map_err(|error| format!("the address is wrong: {error}"))?;
                self.address = Some(address);
            }
            "archive" => self.archive = Some(only()?),
            "data-dir" => self.data_dir = Some(only()?),
            "script-time-limit" => {
                let limit_ms = only()?.parse().map_err(|_| "'script-time-limit' takes a number of milliseconds")?;
                self.script_time_limit_ms = Some(limit_ms);
            }
            "save-points" => self.has_save_points = yes_or_no()?,
            "commit-messages" => self.commits_messages = Some(yes_or_no()?),
            "maxmemory" => {
                let percent = only()?.strip_suffix('%').and_then(|digits| digits.parse().ok());
                let percent = percent.filter(|percent| (1..=100).contains(percent));
                self.memory_percent = Some(percent.ok_or("'maxmemory' takes a percentage here, such as 45%")?);
            }
            "auth-fallback-user" => self.fallback_user = Some(only()?),
            "quorum-failover-after" => {
                // A server would not start with a value that is shorter than its lease.
                let after_ms = only()?.parse::<i32>().ok().filter(|ms| *ms == 0 || *ms >= 500);
                let after_ms = after_ms.ok_or("'quorum-failover-after' takes 0, or 500 milliseconds or more")?;
                self.failover_after_ms = Some(after_ms.into());
            }
            "durability" => {
                self.durability =
                    clap::ValueEnum::from_str(&only()?, true).map_err(|_| "'durability' takes disk or memory")?;
            }
            "founded" => self.founded = Some(only()?),
            "removed" => self.removed = parse_machines(values)?,
            "shard" => {
                let line = parse_shard(values)?;
                if self.shard(line.number()).is_some() {
                    return Err(format!("there is a line 'shard {}' already", line.number()));
                }
                self.shards.push(line);
            }
            _ => {
                let known = "group, tls, address, archive, data-dir, script-time-limit, save-points, commit-messages, \
                             maxmemory, auth-fallback-user, quorum-failover-after, durability, founded, shard and removed";
                return Err(format!("'{}' is unknown. The file may have {known}", as_line(keyword)));
            }
        }
        Ok(())
    }

    /// The lines `shard` and `removed`.
    pub fn shard_lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.shards.iter().map(ShardLine::to_string).collect();
        if !self.removed.is_empty() {
            lines
                .push(format!("removed {}", self.removed.iter().map(Machine::to_string).collect::<Vec<_>>().join(" ")));
        }
        lines
    }

    /// The line `group`.
    pub fn group_line(&self) -> String {
        group_line(&self.name, &self.machines)
    }
}

/// The line `group NAME HOST…`. In a server's file it lists the servers of one commit quorum.
pub fn group_line(name: &str, hosts: &[Machine]) -> String {
    let hosts: Vec<String> = hosts.iter().map(Machine::to_string).collect();
    format!("group {name} {}", hosts.join(" "))
}

/// The file's contents.
impl fmt::Display for GroupFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\ntls {}", self.group_line(), if self.has_tls { "yes" } else { "no" })?;
        if let Some(limit_ms) = self.script_time_limit_ms {
            writeln!(f, "script-time-limit {limit_ms}")?;
        }
        if !self.has_save_points {
            writeln!(f, "save-points no")?;
        }
        if let Some(commits) = self.commits_messages {
            writeln!(f, "commit-messages {}", if commits { "yes" } else { "no" })?;
        }
        if let Some(percent) = self.memory_percent {
            writeln!(f, "maxmemory {percent}%")?;
        }
        if let Some(after_ms) = self.failover_after_ms {
            writeln!(f, "quorum-failover-after {after_ms}")?;
        }
        if self.durability == Durability::Memory {
            writeln!(f, "durability memory")?;
        }
        let Self { fallback_user, address, archive, data_dir, founded, .. } = self;
        for (keyword, value) in [
            ("auth-fallback-user", fallback_user),
            ("address", address),
            ("archive", archive),
            ("data-dir", data_dir),
            ("founded", founded),
        ] {
            if let Some(value) = value {
                writeln!(f, "{keyword} {}", as_word(value))?;
            }
        }
        for line in self.shard_lines() {
            writeln!(f, "{line}")?;
        }
        Ok(())
    }
}

/// Reads a secret's file. Blank lines and the spaces around the secret are dropped, since editors add them.
pub fn parse_secret(bytes: &[u8]) -> Result<String, Problem> {
    base::secret_file::parse(bytes).map_err(|_| Problem::NotOneLine)
}

/// Reads a file with one `HOST` or `HOST:PORT` on each line.
fn parse_addresses(bytes: &[u8]) -> Result<Vec<Machine>, Problem> {
    let mut addresses = Vec::new();
    for line in Text::new(bytes).lines() {
        let wrong = |why| Problem::Line(line.number, why);
        match &words(line).map_err(wrong)?[..] {
            [] => {}
            [word] => {
                addresses.push(word.parse().map_err(|error| wrong(format!("'{}' is no host: {error}", as_line(word))))?)
            }
            [..] => return Err(wrong("write one host on each line".into())),
        }
    }
    Ok(addresses)
}

/// Reads a small regular file. A pipe or a device could make the tool wait forever.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX { Err(io::Error::other("it is larger than 64 kB")) } else { Ok(bytes) }
}

fn is_absent(error: &io::Error) -> bool {
    [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind())
}

/// The group in the configuration file of a server or a proxy, and the `local.conf` beside it. `None` if there is no such file.
fn read_server_file(folder: &Path, own_name: &str) -> Result<Option<GroupFile>, FolderError> {
    let mut file = GroupFile::new(String::new(), Vec::new());
    for name in [own_name, LOCAL_FILE] {
        let path = folder.join(name);
        let taken = match read(&path) {
            Ok(bytes) => file.take_server_options(&bytes),
            Err(error) if is_absent(&error) && name == own_name => return Ok(None),
            Err(error) if is_absent(&error) => Ok(()),
            Err(error) => Err(Problem::Unreadable(reason(&error))),
        };
        taken.map_err(|problem| FolderError { path, problem })?;
    }

    if file.machines.is_empty() {
        return Err(FolderError { path: folder.join(own_name), problem: Problem::NoGroup });
    }
    Ok(Some(file))
}

/// An admin folder whose `group.conf` has been read. Passwords are read when they are needed.
#[derive(Clone, Debug)]
pub struct AdminFolder {
    path: PathBuf,
    file: GroupFile,
    addresses: Vec<Address>,
}

impl AdminFolder {
    /// Opens the folder that `REKINDLE_GROUP` names. `None` if the variable is unset or empty.
    pub fn from_env() -> Result<Option<Self>, FolderError> {
        std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(Self::open).transpose()
    }

    /// Opens a folder.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, FolderError> {
        let path: PathBuf = path.into();
        let group_file = path.join(GROUP_FILE);
        let bytes = match read(&group_file) {
            Ok(bytes) => bytes,
            Err(error) if is_absent(&error) => {
                let is_app_folder = path.join(files::PROXY_OPTIONS).exists();
                let problem = if is_app_folder { Problem::AppFolder } else { Problem::NoAdminFolder };
                return Err(FolderError { path, problem });
            }
            Err(error) => return Err(FolderError { path: group_file, problem: Problem::Unreadable(reason(&error)) }),
        };
        let file = GroupFile::parse(&bytes).map_err(|problem| FolderError { path: group_file, problem })?;
        Self::with_file(path, file)
    }

    /// Opens the folder that `rekindle init` has written for a server. `None` if `path` has no server's file.
    /// With shards, the servers of all its files stand in for the machines.
    pub(crate) fn of_server(path: &Path) -> Result<Option<Self>, FolderError> {
        let mut files = Vec::new();
        for shard in ShardNumber::all() {
            files.extend(read_server_file(path, &shard.file())?);
        }
        let Some(first) = files.first() else { return Ok(None) };

        let mut file = GroupFile { machines: Vec::new(), ..first.clone() };
        for server in files.into_iter().flat_map(|own| own.machines) {
            if !file.machines.contains(&server) {
                file.machines.push(server);
            }
        }

        let folder = Self::with_file(path.to_owned(), file)?;
        folder.login(Role::Server)?;
        Ok(Some(folder))
    }

    /// Opens the folder that `rekindle init` has written for the application. `None` if `path` has no proxy's file.
    pub(crate) fn of_app(path: &Path) -> Result<Option<Self>, FolderError> {
        let Some(file) = read_server_file(path, files::PROXY_OPTIONS)? else { return Ok(None) };
        Self::with_file(path.to_owned(), file).map(Some)
    }

    fn with_file(path: PathBuf, file: GroupFile) -> Result<Self, FolderError> {
        let folder = Self { addresses: file.servers().iter().map(address_of).collect(), path, file };
        if folder.file.has_tls {
            folder.read(files::AUTHORITY)?;
        }
        Ok(folder)
    }

    /// The folder's path, as it was given.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// All that `group.conf` says.
    pub fn file(&self) -> &GroupFile {
        &self.file
    }

    /// The group's name.
    pub fn name(&self) -> &str {
        &self.file.name
    }

    /// The addresses of all [servers](GroupFile::servers), in the order of the file. There is at least one.
    pub fn machines(&self) -> &[Address] {
        &self.addresses
    }

    /// The settings that trust the group's authority alone, unless the group has no TLS.
    pub fn tls(&self) -> Option<tls::ClientSettings> {
        let file = self.path.join(files::AUTHORITY).display().to_string();
        let authority = tls::Authority { file, folder: String::new() };
        // Each connection fills in its host.
        let required_host = (!self.has_own_authority()).then(String::new);
        self.file.has_tls.then(|| tls::ClientSettings { authority, required_host, ..tls::ClientSettings::default() })
    }

    /// Whether the authority signs for this group alone. A company's also signs for other servers.
    pub fn has_own_authority(&self) -> bool {
        self.read(files::AUTHORITY).is_ok_and(|pem| tls::own_authority::are_all_own(&pem))
    }

    /// Whether the folder has a password for this role. The archiver's folder has only one.
    pub fn has_login(&self, role: Role) -> bool {
        self.path.join(password_file(role)).exists()
    }

    /// The user and the password of a role.
    pub fn login(&self, role: Role) -> Result<Login, FolderError> {
        // Each application's folder has the same files, so only its URL tells the user.
        let named = if role == Role::App { self.url().and_then(|url| url.user) } else { None };
        Ok(Login { user: Some(named.unwrap_or(role.user().to_owned())), password: self.secret(&password_file(role))? })
    }

    /// The URL in an application's folder.
    pub(crate) fn url(&self) -> Option<Target> {
        let mut target = Target::default();
        target.apply_uri(&self.secret(files::PROXY_URL).ok()?).ok()?;
        Some(target)
    }

    /// The destination of the group's archive, if it has one.
    pub fn archive(&self) -> Option<&str> {
        self.file.archive.as_deref()
    }

    /// The earlier load balancers that the certificates still name.
    pub fn former_addresses(&self) -> Result<Vec<Machine>, FolderError> {
        let path = self.path.join(FORMER_ADDRESSES);
        if path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            return Ok(Vec::new());
        }
        parse_addresses(&self.read(FORMER_ADDRESSES)?).map_err(|problem| FolderError { path, problem })
    }

    /// The secret in a file of the folder.
    pub fn secret(&self, name: &str) -> Result<String, FolderError> {
        parse_secret(&self.read(name)?).map_err(|problem| FolderError { path: self.path.join(name), problem })
    }

    /// The contents of a file of the folder.
    pub fn read(&self, name: &str) -> Result<Vec<u8>, FolderError> {
        let path = self.path.join(name);
        read(&path).map_err(|error| FolderError { path, problem: Problem::Unreadable(reason(&error)) })
    }
}

/// Reads any bytes as `group.conf`, as a secret and as a list of addresses.
///
/// # Panics
/// If a file that was accepted does not read the same after it was written again.
#[cfg(any(test, debug_assertions, feature = "fuzz"))]
pub fn fuzz_admin_folder(data: &[u8]) {
    _ = GroupFile::new(String::new(), Vec::new()).take_server_options(data);
    if let Ok(file) = GroupFile::parse(data) {
        assert_eq!(GroupFile::parse(file.to_string().as_bytes()), Ok(file));
    }
    _ = parse_addresses(data);
    if let Ok(secret) = parse_secret(data) {
        assert!(!secret.is_empty() && !secret.contains(['\r', '\n']));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_file_may_have_comments_quotes_and_the_line_ends_of_windows() {
        let text =
            "\u{feff}# ours\r\nGROUP shop db1 DB2:7000 [::1]:7003 # three\r\n\r\ntls No\r\narchive \"/my backups\"\r\n";
        let file = GroupFile::parse(text.as_bytes()).unwrap();
        assert_eq!(file.to_string(), "group shop db1 db2:7000 [::1]:7003\ntls no\narchive \"/my backups\"\n");
        assert!(GroupFile::parse(b"group shop db1").unwrap().has_tls, "TLS is the default");
    }

    #[test]
    fn a_wrong_line_is_named_with_its_cause() {
        for (text, number, cause) in [
            ("group shop", 1, "group NAME HOST"),
            ("group 'a b' db1", 1, "a group name has"),
            ("group shop db1,db2", 1, "'db1,db2' is no machine"),
            ("group shop db1 DB1:6379", 1, "db1 is named twice"),
            ("group shop db1\ntsl no", 2, "'tsl' is unknown"),
            ("group shop db1\nscript-time-limit 30s", 2, "milliseconds"),
            ("group shop db1\nmaxmemory 4gb", 2, "takes a percentage"),
            ("group shop db1\nquorum-failover-after 499", 2, "500 milliseconds or more"),
            ("group shop db1\ndurability fast", 2, "disk or memory"),
            ("group shop db1\ntls off", 2, "yes or no"),
            ("group shop db1\nsave-points 60", 2, "'save-points' takes yes or no"),
            ("group shop db1\ntls yes\ntls no", 3, "a line 'tls' already"),
            ("group shop db1\narchive /my backups", 2, "one value"),
            ("group shop db1\naddress https://lb", 2, "the address is wrong"),
        ] {
            let Err(Problem::Line(at, why)) = GroupFile::parse(text.as_bytes()) else { panic!("{text}") };
            assert!(at == number && why.contains(cause), "{text}: {at}: {why}");
        }
        assert_eq!(GroupFile::parse(b"tls no\n"), Err(Problem::NoGroup));
    }

    #[test]
    fn a_secret_is_one_line_however_an_editor_saved_it() {
        for bytes in [&b"s3#t"[..], b"s3#t\r\n", b"\xef\xbb\xbf s3#t \n\n", b"\xff\xfes\x003\x00#\x00t\x00\n\x00"] {
            assert_eq!(parse_secret(bytes).as_deref(), Ok("s3#t"), "{bytes:?}");
        }
        for bytes in [&b""[..], b"\n", b"a\nb\n", b"a\0b", b"\xff"] {
            assert_eq!(parse_secret(bytes), Err(Problem::NotOneLine), "{bytes:?}");
        }
    }

    #[test]
    fn former_addresses_are_one_host_on_each_line() {
        let hosts =
            |bytes: &[u8]| parse_addresses(bytes).map(|all| all.iter().map(Machine::to_string).collect::<Vec<_>>());
        for bytes in [&b"# old\nLB.example.com\n\n[::1]\n"[..], b"\xef\xbb\xbf lb.example.com # ours\r\n\"[::1]\""] {
            assert_eq!(hosts(bytes).unwrap(), ["lb.example.com", "::1"]);
        }
        for bytes in [&b"lb\na b"[..], b"lb\nhttps://lb", b"lb\n\"a"] {
            assert!(matches!(hosts(bytes), Err(Problem::Line(2, _))), "{bytes:?}");
        }
    }

    #[test]
    fn the_corpus_of_the_fuzzer_passes() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/admin_folder");
        let files: Vec<_> = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
        assert!(!files.is_empty());
        files.iter().for_each(|file| fuzz_admin_folder(&fs::read(file).unwrap()));
    }
}
