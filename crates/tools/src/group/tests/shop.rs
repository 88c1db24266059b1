//! Builds the picture of a group from a short description, and shows a decision as one line.
//!
//! The group `shop` has the voters db1, db2 and db3, and db1 leads. A description changes that: it has parts such as
//! `db2 down` or `db1 quorum_voters_up:2`, with semicolons between them, and `all` stands for every machine. A word is a field of `INFO`,
//! an option such as `replica-votes:no`, or one of the abbreviations of [`expand`].
//!
//! A group with shards has one description for each, with `||` between them. The word `slots:0-99` gives a primary its
//! slots, and the servers of a shard with the word `apart` have not met the others. One with `just-met` knows the
//! others only by their IP addresses.

use crate::group::decisions::decision::{Decision, Next, Replies, Request};
use crate::group::decisions::words::name;
use base::shard::ShardNumber;
use client::admin_folder::{GroupFile, address_of};
use client::group::{Named, Picture, Tracker};
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use client::shard_line::ShardLine;
use client::topology::{Answer, Crawl, Question, Standing, Topology};
use client::{Admission, Cause, Failure, Refusal, Unreached};
use resp::Value;
use std::collections::BTreeMap;

const MEMBER: &str = "rekindle_version:1.0 group_name:shop quorum_group:g quorum_epoch:1 quorum_voters:3 quorum_voters_wanted:3 \
    group_has_local_file:1 quorum_is_voter:1 quorum_has_data:1 quorum_can_stand:1 master_repl_offset:9 replicate_config:1 voters:db1,db2,db3 \
    quorum-voters:3 replica-votes:yes replica-priority:100 repl-compression:no users:admin,app follows:db1";

fn expand(word: &str) -> Option<String> {
    let numbered = |list: &str, field: &dyn Fn(usize, &str) -> String| {
        list.split(',').enumerate().map(|(at, item)| field(at, item)).collect::<Vec<_>>().join(" ")
    };
    Some(match word.split_once(':').unwrap_or((word, "")) {
        ("leads", _) => "role:master master_host: master_link_status: quorum_state:leading quorum_voters_up:3 quorum_settled:1 \
            quorum_survives_primary_loss:1 group_writes:ok"
            .into(),
        ("follows", host) => format!(
            "role:slave quorum_state:following master_host:{host} master_port:6379 master_link_status:up slave_priority:100 \
             master_last_io_seconds_ago:0"
        ),
        ("unlinked", _) => "master_link_status:down".into(),
        ("deposed", _) => "role:master master_host: quorum_state:no-quorum group_writes:MASTERDOWN".into(),
        // The machine has been silent for the whole of `--timeout`.
        ("overdue", _) => "hidden is_overdue:1".into(),
        ("spare", _) => "quorum_is_voter:0".into(),
        ("full", _) => "aof_last_write_status:err aof_disk_is_full:1".into(),
        ("starting", _) => "empty loading:1 group_writes:LOADING".into(),
        ("syncing", _) => "unlinked master_sync_in_progress:1".into(),
        ("empty", _) => "role:master master_host: master_link_status: quorum_state:founding quorum_group:- quorum_id:new \
            quorum_is_voter:0 quorum_has_data:0 quorum_can_stand:0 quorum_voters:0 quorum_voter0: quorum_voter1: quorum_voter2: users:admin \
            group_writes:MASTERDOWN"
            .into(),
        ("voters", hosts) => {
            let list = numbered(hosts, &|at, host| format!("quorum_voter{at}:id={host},host={host},port=6379"));
            format!("quorum_voter1: quorum_voter2: quorum_voters:{} {list}", hosts.split(',').count())
        }
        // The machines of the standby site `far`.
        ("far", hosts) => numbered(&format!("db1,db2,db3,{hosts}"), &|at, host| {
            format!("site_active:main site_member{at}:site={},host={host},port=6379", if at < 3 { "main" } else { "far" })
        }),
        ("standby", _) => "spare site:far site_is_standby:1 site_complete_until_ms:5".into(),
        _ => return None,
    })
}

fn set_fields(fields: &mut BTreeMap<String, String>, words: &str) {
    for word in words.split_whitespace() {
        match (expand(word), word.split_once(':').unwrap_or((word, ""))) {
            (Some(words), _) => set_fields(fields, &words),
            (None, (name, value)) => _ = fields.insert(name.into(), value.into()),
        }
    }
}

pub fn address(host: &str) -> Address {
    address_of(&host.parse().unwrap())
}

pub struct Shop {
    /// The fields and options of each server, by its name.
    machines: BTreeMap<String, BTreeMap<String, String>>,
    /// The admin folder's file. It lists the first three machines.
    pub file: GroupFile,
}

impl Shop {
    pub fn new(description: &str) -> Self {
        if description.contains("||") { Self::with_shards(description) } else { Self::without_shards(description) }
    }

    fn with_shards(description: &str) -> Self {
        let mut shop = Self { machines: BTreeMap::new(), ..Self::without_shards("") };
        for (number, description) in ShardNumber::all().zip(description.split("||")) {
            let mut line = ShardLine::new(number, shop.file.machines.clone()).unwrap();
            let id = format!("{:016}", number.get());
            let port = line.addresses()[0].port.to_string();

            for (host, mut fields) in Self::without_shards(description).machines {
                let server = name(&address(&format!("{host}:{port}")));
                for value in fields.values_mut() {
                    *value = value.replace("6379", &port);
                }
                if fields["quorum_group"] == "g" {
                    fields.insert("quorum_group".into(), id.clone());
                }
                fields.entry("group_shard_intent".into()).or_insert("staying".into());
                let own = format!("cluster_enabled:1 group_shard:{number} group_machine:{server} run_id:{server}");
                set_fields(&mut fields, &own);
                shop.machines.insert(server, fields);
            }

            line.id = Some(id);
            shop.file.set_shard(line);
        }
        shop
    }

    fn without_shards(description: &str) -> Self {
        let parts: Vec<(&str, &str)> = description.split(';').filter_map(|part| part.trim().split_once(' ')).collect();
        let hosts = ["db1", "db2", "db3"].into_iter().chain(parts.iter().map(|(host, _)| *host));
        let mut machines = BTreeMap::new();
        for host in hosts.filter(|host| *host != "all") {
            let mut fields = BTreeMap::new();
            set_fields(&mut fields, &format!("{MEMBER} run_id:{host} quorum_id:{host} group_machine:{host}"));
            set_fields(&mut fields, if host == "db1" { "leads" } else { "" });
            for (_, words) in parts.iter().filter(|(own, _)| ["all", host].contains(own)) {
                set_fields(&mut fields, words);
            }
            machines.insert(host.to_owned(), fields);
        }
        // A replica notices that its source is gone.
        for (host, _) in machines.clone().into_iter().filter(|(_, fields)| fields.contains_key("down")) {
            for fields in machines.values_mut().filter(|fields| fields["master_host"] == host) {
                set_fields(fields, "unlinked");
            }
        }
        // Each server lists the replicas whose links are up. The field `lag` is the lag that it reports for one.
        for (at, (host, fields)) in machines.clone().into_iter().enumerate() {
            if fields["master_link_status"] == "up"
                && !fields.contains_key("down")
                && let Some(source) = machines.get_mut(&fields["master_host"])
            {
                let lag_ms = fields.get("lag").map_or("0", String::as_str);
                source.insert(format!("slave{at}"), format!("ip={host},port=6379,state=online,lag=0,lag_ms={lag_ms}"));
            }
        }
        let listed = ["db1", "db2", "db3"].map(|host| host.parse().unwrap()).into();
        Self { machines, file: GroupFile { founded: Some("g".into()), ..GroupFile::new("shop".into(), listed) } }
    }

    /// The same group with the host names of the Helm chart: db1 is the pod `shop-0` in the namespace `live`.
    pub fn into_pods(self) -> Self {
        let rename = |text: &String| {
            let pod = |number: u8| format!("shop-{}.shop-pods.live.svc.cluster.local", number - 1);
            (1..=9).fold(text.clone(), |text, number| text.replace(&format!("db{number}"), &pod(number)))
        };

        let mut machines = BTreeMap::new();
        for (host, fields) in &self.machines {
            machines.insert(rename(host), fields.iter().map(|(name, value)| (name.clone(), rename(value))).collect());
        }
        Self { machines, file: GroupFile::parse(rename(&self.file.to_string()).as_bytes()).unwrap() }
    }

    /// The words `down`, `hidden` and `locked` stand for a closed port, a path that is closed only from here, and a wrong password.
    fn answer(&self, address: &Address) -> Result<Answer, Failure> {
        let fields = self.machines.get(&name(address)).filter(|fields| !fields.contains_key("down"));
        let fields = fields.ok_or(Failure::Unreachable(Unreached::new(Cause::Closed, "refused")))?;
        if fields.contains_key("hidden") {
            return Err(Failure::Unreachable("timed out".into()));
        } else if fields.contains_key("locked") {
            return Err(Failure::LoginRefused);
        }
        let lines: Vec<String> = fields.iter().map(|(name, value)| format!("{name}:{value}")).collect();
        let mut answer = Answer::new(&Value::Bulk(lines.join("\n").into()), Admission::ByPassword);
        if fields.contains_key("cluster_enabled") {
            answer.add_cluster(&Value::Bulk(self.nodes_known_to(&name(address)).into()), &Value::Bulk("".into()));
        }
        Ok(answer)
    }

    /// A server's line in `CLUSTER NODES`, without the flag `myself`. A node's ID is its address.
    fn node_line(&self, server: &str) -> String {
        let fields = &self.machines[server];
        let Address { host, port } = address(server);
        let role = match fields["master_host"].as_str() {
            "" => "master -".to_owned(),
            primary => format!("slave {primary}:{port}"),
        };
        let slots = fields.get("slots").map_or(String::new(), |slots| slots.replace(',', " "));
        format!("{host}:{port} {host}:{port}@{} {role} 0 0 1 connected {slots}", port + 10_000)
    }

    fn nodes_known_to(&self, server: &str) -> String {
        let own = &self.machines[server];
        let mut lines =
            vec![self.node_line(server).replace(" master ", " myself,master ").replace(" slave ", " myself,slave ")];
        for (other, fields) in self.machines.iter().filter(|(other, _)| *other != server) {
            let are_apart = own.contains_key("apart") || fields.contains_key("apart");
            if !are_apart || own["group_shard"] == fields["group_shard"] {
                let line = self.node_line(other);
                let has_name = !own.contains_key("just-met");
                lines.push(if has_name { line } else { line.replacen(" db", " 10.0.0.", 1) });
            }
        }
        lines.join("\n")
    }

    pub fn topology(&self) -> Topology {
        let mut crawl = Crawl::new(address_of(&self.file.machines[0]), None);
        for host in self.machines.keys() {
            crawl.add_seed(Question { address: address(host), standing: Standing::Member });
        }
        while let questions @ [_, ..] = &crawl.poll_questions()[..] {
            questions.iter().for_each(|question| crawl.handle_answer(question, self.answer(&question.address)));
        }
        crawl.finish()
    }

    /// The group, or its last shard.
    pub fn quorum(&self) -> ListedQuorum {
        self.file.quorums().pop().unwrap()
    }

    pub fn picture(&self) -> Picture<'static> {
        Tracker::new(Named::Listed(self.quorum())).picture(self.topology()).unwrap()
    }

    /// The field `job` has the state and the message of a move of slots, with `|` between them and `_` for a space.
    fn reply(&self, request: &Request) -> Result<Value, Failure> {
        let server = name(&request.to);
        let fields = &self.machines[&server];
        let bulk = |text: &str| Value::Bulk(text.into());
        if fields.contains_key("no-rights") {
            return Err(Refusal::new(request.name, b"NOPERM no permissions to run this").into());
        }
        // A field such as `app:#1,#2` has a user's passwords.
        let passwords = |user: &str| fields.get(user).map_or("#own".to_owned(), |rules| rules.replace(',', " "));
        Ok(Value::Array(match request.name {
            "config|get" => {
                let known =
                    request.commands[0][2..].iter().filter_map(|name| Some([bulk(name), bulk(fields.get(name)?)]));
                known.flatten().collect()
            }
            "acl|users" => fields["users"].split(',').map(bulk).collect(),
            "acl|list" => {
                fields["users"].split(',').map(|user| bulk(&format!("user {user} on {}", passwords(user)))).collect()
            }
            "cluster|nodes" => return Ok(bulk(&self.nodes_known_to(&server))),
            "cluster|getslotmigrations" => Vec::from_iter(fields.get("job").map(|job| {
                let job = job.replace('_', " ");
                let (state, message) = job.split_once('|').unwrap_or((&job, ""));
                Value::Array(["name", "j", "state", state, "message", message].map(bulk).into())
            })),
            "cluster|slot-stats" => return Ok(self.page_of_sizes(&server, &request.commands[0][3..])),
            "function|list" => Vec::new(),
            _ => panic!("{request:?} changes the group, so it is no question"),
        }))
    }

    /// The slots share the data equally, apart from one such as `large:7=5000`. A page has 5,000 slots.
    fn page_of_sizes(&self, server: &str, words: &[String]) -> Value {
        let fields = &self.machines[server];
        let number = |text: &str| text.parse::<i64>().unwrap();
        let [first, last, _, cursor] = [0, 1, 2, 3].map(|at| number(&words[at]));
        let large = fields.get("large").map(|pair| pair.split_once('=').unwrap());
        let start = first.max(cursor);
        let end = last.min(start + 4999);

        let mut sizes = Vec::new();
        for slot in start..=end {
            let bytes = match large {
                Some((large_slot, bytes)) if number(large_slot) == slot => number(bytes),
                Some(_) | None => number(&fields["used_memory_dataset"]) / 16384,
            };
            sizes.extend([Value::Int(slot), Value::Int(bytes)]);
        }
        let next = if end == last { 0 } else { end + 1 };
        Value::Array(vec![Value::Bulk(next.to_string().into()), Value::Array(sizes)])
    }

    /// Makes a decision, after the servers have accepted the commands with these names.
    pub fn decide<T>(
        &self,
        accepted: &[&'static str],
        mut decide: impl FnMut(&Picture<'static>, &Replies) -> Decision<T>,
    ) -> Decision<T> {
        let (group, mut replies) = (self.picture(), Replies::default());
        let overdue = self.machines.iter().filter(|(_, fields)| fields.contains_key("is_overdue"));
        replies.begin_look(overdue.map(|(host, _)| address(host)).collect());
        for name in accepted {
            replies.note_accepted(&Request { to: address("db1"), name, commands: Vec::new() });
        }
        replies.supply(|request| self.reply(request), |replies| decide(&group, replies))
    }
}

/// A decision as a line that begins with `done`, `wait`, `send` or `refuse`.
pub fn shown(decision: Decision<String>) -> String {
    match decision {
        Ok(result) => format!("done {result}"),
        Err(Next::Wait(pending)) => format!("wait {}", pending.text()),
        Err(Next::Refuse(error)) => format!("refuse {error:?}"),
        Err(Next::Ask(request)) => panic!("{request:?} was not answered"),
        Err(Next::Send(order)) => {
            let shown = |request: &Request| format!("{}: {}", name(&request.to), request.commands.concat().join(" "));
            format!("send {}", order.requests.iter().map(shown).collect::<Vec<_>>().join("; "))
        }
    }
}

/// Each row has a group, and the beginning of the line that [`shown`] gives for the decision. `…` stands for any text.
#[track_caller]
pub fn table(rows: &[(&str, &str)], decide: impl Fn(&Shop) -> Decision<String>) {
    let mut wrong = Vec::new();
    for (description, expected) in rows {
        let line = shown(decide(&Shop::new(description)));
        let mut pieces = expected.split('…');
        let rest = line.strip_prefix(pieces.next().unwrap());
        if pieces.fold(rest, |rest, piece| Some(rest?.split_once(piece)?.1)).is_none() {
            wrong.push(format!("{description}\n  expected {expected}\n  got      {line}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
