//! Scripts: the same replies, data and errors as on Redis; what others see while one takes long.

use crate::support::{Client, PATIENCE, Server, ours, products, redis, wait_until};
use resp::Value;

/// Scripts whose replies are those of Redis, byte for byte. Each gets the keys `k1` and `k2` and the arguments `a1`, `10`, `-3.5`.
const SCRIPTS: &[&str] = &[
    // values and replies
    "return 1",
    "return -1.9",
    "return 1e15",
    "return 'text'",
    "return ''",
    "return true",
    "return false",
    "return nil",
    "return",
    "return {}",
    "return {1, 'a', {2, {3}}, true, false, 4}",
    "return {1, 2, nil, 4}",
    "return {ok = 'fine'}",
    "return {ok = 'two\\nlines'}",
    "return {err = 'CODE text'}",
    "return {err = 'single'}",
    "return {{err = 'CODE inner'}, 1}",
    "return {double = 3.25}",
    "return {map = {a = 1}}",
    "return {set = {a = true}}",
    "return {big_number = '123456789012345678901234567890'}",
    "return {verbatim_string = {format = 'txt', string = 'hello'}}",
    "return redis.status_reply('YES')",
    "return redis.error_reply('NO way')",
    "return redis.error_reply('-NO way')",
    "return redis.error_reply('single')",
    "return redis.error_reply()",
    "return redis.status_reply(1, 2)",
    "return {KEYS[1], KEYS[2], KEYS[3], ARGV[1], ARGV[2], ARGV[3]}",
    "return {#KEYS, #ARGV, type(ARGV[2])}",
    "return tostring(ARGV[3] + 1)",
    "return _G",
    "return redis",
    "return function() end",
    "local t = {} t[1] = t return #t",
    "return setmetatable({1, 2}, {__index = function() error('no') end})",
    // commands
    "return redis.call('set', KEYS[1], ARGV[1])",
    "return redis.call('SET', KEYS[1], 12)",
    "redis.call('set', KEYS[1], 12) return redis.call('incrby', KEYS[1], ARGV[2])",
    "return redis.call('get', KEYS[1])",
    "return redis.call('get', 'nothing')",
    "return redis.call('get', 'nothing') == false",
    "return type(redis.call('get', 'nothing'))",
    "redis.call('rpush', KEYS[2], 1, 2, 3) return redis.call('lrange', KEYS[2], 0, -1)",
    "return redis.call('get', KEYS[2])",
    "return redis.pcall('get', KEYS[2])",
    "return redis.pcall('get', KEYS[2]).err",
    "local r = redis.pcall('get', KEYS[2]) r.err = 'MINE ' .. r.err return r",
    "local ok, e = pcall(redis.call, 'get', KEYS[2]) return {ok, e}",
    "local ok, e = pcall(redis.call, 'get', KEYS[2]) return type(e)",
    "local ok, e = xpcall(function() redis.call('get', KEYS[2]) end, function(e) return type(e) end) return {ok, e}",
    "return redis.call('nosuch')",
    "return redis.call('get')",
    "return redis.call()",
    "return redis.call({})",
    "return redis.call('set', KEYS[1], true)",
    "return redis.pcall('nosuch', 1).err",
    "return redis.call('subscribe', 'c')",
    "return redis.call('eval', 'return 1', 0)",
    "return redis.call('multi')",
    "return redis.call('config', 'get', 'port')",
    "return redis.call('ping')",
    "return redis.call('ping').ok",
    "return redis.call('echo', 1.0)",
    "return redis.call('zadd', 'z', 1.5, 'a', 2, 'b')",
    "return redis.call('zrange', 'z', 0, -1, 'withscores')",
    "redis.setresp(3) return redis.call('zscore', 'z', 'a')",
    "redis.setresp(3) return redis.call('zscore', 'z', 'a').double * 2",
    "redis.setresp(3) return redis.call('zscore', 'z', 'none')",
    "redis.setresp(3) return type(redis.call('zscore', 'z', 'none'))",
    "redis.call('hset', 'h', 'f', 'v') redis.setresp(3) return redis.call('hgetall', 'h').map.f",
    "redis.setresp(3) return redis.call('hgetall', 'h')",
    "redis.call('sadd', 's', 'm') redis.setresp(3) return redis.call('smembers', 's').set.m",
    "redis.setresp(3) return true",
    "return redis.setresp(4)",
    "return redis.setresp()",
    "redis.call('select', 5) redis.call('set', 'in5', 1) return redis.call('dbsize')",
    "return redis.call('dbsize')",
    "return redis.sha1hex('')",
    "return redis.sha1hex(123)",
    "return redis.sha1hex()",
    "return redis.log(redis.LOG_DEBUG, 'x')",
    "return redis.log(9, 'x')",
    "return redis.log('x')",
    "return redis.replicate_commands()",
    "return redis.set_repl(redis.REPL_ALL)",
    "return redis.set_repl(9)",
    "return redis.breakpoint()",
    "return redis.acl_check_cmd('get', 'k')",
    "return redis.acl_check_cmd('nosuch', 'k')",
    "return {redis.LOG_DEBUG, redis.LOG_WARNING, redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_ALL}",
    "return {type(redis.REDIS_VERSION), type(redis.REDIS_VERSION_NUM)}",
    // errors and where they happen
    "error('plain')",
    "error('plain', 0)",
    "error({err = 'TABLE error'})",
    "error()",
    "error(nil)",
    "error(true)",
    "\n\nlocal x = nil\nreturn x.field",
    "return 1 + {}",
    "return nosuch",
    "nosuch = 1",
    "return redis.nosuch()",
    "return #nil",
    "local function f() return g() end return f()",
    "return ('x'):bad()",
    "return math.random('x')",
    "this is no Lua",
    "return 'unfinished",
    "return (",
    "#!lua flags=no-writes\nreturn redis.call('set', 'a', 1)",
    "#!lua flags=no-writes\nreturn redis.call('get', 'a')",
    "#!lua\nreturn 5",
    "#!lua flags=wrong\nreturn 5",
    "#!lua wrong=1\nreturn 5",
    "#!python\nreturn 5",
    "#!lua",
    // the sandbox
    "rawset(_G, 'x', 1)",
    "setmetatable(_G, {})",
    "redis.call = 1",
    "string.len = nil",
    "KEYS = {}",
    "KEYS[1] = 'changed' return KEYS[1]",
    "local g = getmetatable(_G) g.__index = nil",
    "return type(getmetatable(''))",
    "return loadstring('return 1')()",
    "return {loadstring('return return')}",
    "return {loadstring('return return', 'name')}",
    "return {loadstring('\\27Lua')}",
    "return load(function() return nil end)",
    "local n = 0 return load(function() n = n + 1 return ({'return ', '42'})[n] end)()",
    "return dofile('x')",
    "return print",
    "return {type(io), 1}",
    "return require",
    "return coroutine.wrap(function() coroutine.yield(redis.call('ping').ok) end)()",
    "return {select('#', unpack({1, 2, 3}, 2)), select(2, 'a', 'b')}",
    "return collectgarbage('count') > 0",
    // Lua's own libraries
    "return {('a,b,c'):find(',', 1, true), ('a,b,c'):gsub(',', ';')}",
    "return string.format('%5.2f|%d|%s|%q|%x', 3.14159, 42, 'x', 'a\"b', 255)",
    "return {string.byte('abc', 1, -1), string.char(65, 66), ('abc'):rep(3), ('abc'):reverse(), ('aBc'):upper()}",
    "return table.concat({1, 2, 3}, '-')",
    "local t = {3, 1, 2} table.sort(t) table.insert(t, 9) table.remove(t, 1) return t",
    "local t = {5, 3} table.sort(t, function(a, b) return a < b end) return t",
    "return {math.floor(2.7), math.ceil(2.1), math.max(1, 5, 3), math.abs(-4), math.huge > 1}",
    "return tostring(0.1) .. tostring(1e100) .. tostring(2^53)",
    "return tostring(nil) .. tostring(true)",
    "return {tonumber('0x10'), tonumber('10', 2), tonumber('z', 36), tonumber('x') == nil}",
    "math.randomseed(5) return tostring(math.random()) .. math.random(100) .. math.random(5, 9)",
    "local s = 0 for i = 1, 10 do s = s + i end return s",
    "local t = {} for w in ('one two  three'):gmatch('%a+') do t[#t + 1] = w end return t",
    "return ('key:{tag}:x'):match('{(.-)}')",
    "return ('%d'):gsub('%%d', 'x')",
    "return ('abc'):gsub('b', '%%1')",
    "return ('abc'):gsub('(b)', '<%1%0>')",
    "return ('abc'):gsub('b', '%2')",
    "return ('hello'):gsub('l', {l = 'L'}, 1)",
    "return ('x'):gsub('x', function() return {} end)",
    "return struct.unpack('bc0', '\\255a')",
    "for i = 1, 999 do redis.call('sadd', 'walked', 'm' .. i) end local seen, n, at = {}, 0, 0 repeat local r = redis.call('sscan', 'walked', tostring(at)) at = tonumber(r[1]) for _, m in ipairs(r[2]) do n = n + (seen[m] or 1) seen[m] = 0 end until at == 0 redis.call('del', 'walked') return n",
    // cjson
    "local own = cjson.new() own.encode_number_precision(3) return {own.encode(1/3), cjson.encode(1/3), own.new().encode(1/3)}",
    "local decode = cjson.new().decode collectgarbage() return decode('[null]')[1] == cjson.null",
    "return cjson.encode({1, 2, 3})",
    "return cjson.encode({a = 'x'})",
    "return cjson.encode({})",
    "return cjson.encode({{}, {}})",
    "return cjson.encode('a\"b\\\\c/d\\n\\1\\127é')",
    "return cjson.encode({0.1, 1e20, -0.5, 1/3, 100, 1e-7, 123456789012345678})",
    "return cjson.encode(1/0)",
    "return cjson.encode({[1] = 1, [20] = 2})",
    "return cjson.encode({[1] = 1, [3] = 2})",
    "return cjson.encode({[true] = 1})",
    "return cjson.encode(function() end)",
    "return cjson.encode(nil)",
    "return cjson.encode(cjson.null)",
    "return cjson.encode()",
    "return cjson.decode('[1, 2.5, \"x\", null, true, {\"a\": []}]')[3]",
    "return cjson.decode('{\"a\": {\"b\": [10, 20]}}').a.b[2]",
    "return cjson.decode('null') == cjson.null",
    "return cjson.decode('\"\\\\u20ac\\\\ud83d\\\\ude00\\\\n\"')",
    "return tostring(cjson.decode('1e3') + cjson.decode('0x10') + cjson.decode('-5'))",
    "return cjson.decode('')",
    "return cjson.decode('{')",
    "return cjson.decode('{\"a\"}')",
    "return cjson.decode('[1,]')",
    "return cjson.decode('[1 2]')",
    "return cjson.decode('{1: 2}')",
    "return cjson.decode('nope')",
    "return cjson.decode('\"\\\\x\"')",
    "return cjson.decode('\"\\\\ud83d\"')",
    "return cjson.decode('\"open')",
    "return cjson.decode('1 1')",
    "return cjson.decode('-')",
    "return cjson.decode('truex')",
    "return cjson.decode({})",
    // cmsgpack
    "return cmsgpack.pack(1, -1, 127, 128, 255, 256, 65535, 65536, 4294967296, -32, -33, -128, -129, -32768, -32769)",
    "return cmsgpack.pack(1.5, 0.1, 1e300, 2^31, -2^31, -2^31 - 1, 2^53)",
    "return cmsgpack.pack('', ('x'):rep(31), ('x'):rep(32), ('x'):rep(300))",
    "return cmsgpack.pack({1, 2, 3}, {}, {a = 1}, true, false, nil)",
    "local t = {} for i = 1, 20 do t[i] = i end return cmsgpack.pack(t)",
    "return cmsgpack.pack()",
    "return {cmsgpack.unpack(cmsgpack.pack(1, 'x', {1, 2}, {a = 5}.a))}",
    "return cmsgpack.unpack(cmsgpack.pack({a = {b = {1, 2}}})).a.b",
    "return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 1)}",
    "return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 2, 0)}",
    "return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 5, 1)}",
    "return cmsgpack.unpack('\\220')",
    "return cmsgpack.unpack('\\193')",
    "return cmsgpack.unpack_one('a', 5)",
    "return cmsgpack.unpack_one('a', -1)",
    // struct
    "return struct.pack('>I4', 1) .. struct.pack('<i2', -2) .. struct.pack('b', -1)",
    "return struct.pack('HhLlTfdx', 1, -2, 3, -4, 5, 1.5, 2.5)",
    "return struct.pack('c3c0s', 'abcd', 'xyz', 'end')",
    "return struct.pack('!4bi4', 1, 2)",
    "return struct.pack('>!8bd', 1, 2.5)",
    "return {struct.unpack('>I4', '\\0\\0\\1\\0')}",
    "return {struct.unpack('bc0s', '\\2abcd\\0rest')}",
    "return {struct.unpack('<i3I3', '\\255\\255\\255\\255\\255\\255')}",
    "return {struct.unpack('i4', 'abc')}",
    "return {struct.size('i4i8'), struct.size('!8bi8')}",
    "return struct.size('s')",
    "return struct.pack('q', 1)",
    "return struct.pack('i33', 1)",
    "return struct.pack('c5', 'abc')",
    "return struct.pack('i99999999999', 1)",
    // bit
    "return {bit.band(0xff, 0x0f), bit.bor(1, 2, 4), bit.bxor(5, 1), bit.bnot(0), bit.tobit(2^32 + 5)}",
    "return {bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-8, 1), bit.rol(0x80000001, 1), bit.ror(1, 1)}",
    "return {bit.tohex(255), bit.tohex(255, 2), bit.tohex(255, -4), bit.bswap(0x12345678)}",
    "return bit.band('x')",
];

fn eval(client: &mut Client, script: &str) -> Value {
    client.call(&["EVAL", script, "2", "k1", "k2", "a1", "10", "-3.5"])
}

#[test]
fn scripts_reply_as_on_redis() {
    let ours = ours(&[]);
    let Some(theirs) = redis(&[]) else { return };
    for protocol in ["2", "3"] {
        let (mut a, mut b) = (ours.client(), theirs.client());
        a.call(&["HELLO", protocol]);
        b.call(&["HELLO", protocol]);
        let mut different = Vec::new();
        for script in SCRIPTS {
            let (here, there) = (eval(&mut a, script), eval(&mut b, script));
            if here != there {
                different.push(format!("{script}\n  ours:  {here:?}\n  redis: {there:?}"));
            }
        }
        assert!(different.is_empty(), "RESP{protocol}, {}:\n{}", different.len(), different.join("\n"));
    }
}

/// Libraries that are wrong.
const LIBRARIES: &[&str] = &[
    "x = 1",
    "return x",
    "this is no Lua",
    "local a = nil return a.b",
    "redis.call('ping')",
    "redis.log(9, 'x')",
    "redis.log('x')",
    "redis.register_function()",
    "redis.register_function('f')",
    "redis.register_function('f', 1)",
    "redis.register_function({}, function() end)",
    "redis.register_function('f-g', function() end)",
    "redis.register_function('f', function() end, 3)",
    "redis.register_function{function_name = 'f'}",
    "redis.register_function{callback = function() end}",
    "redis.register_function{callback = 1}",
    "redis.register_function{flags = 1}",
    "redis.register_function{description = {}}",
    "redis.register_function{[1] = 'f'}",
    "redis.register_function{[true] = 'f'}",
    "redis.register_function{function_name = 'f', callback = function() end, flags = {'x'}}",
    "for i = 1, 2 do redis.register_function('f', function() end) end",
];

#[test]
fn libraries_are_refused_as_on_redis() {
    let Some(theirs) = redis(&[]) else { return };
    let ours = ours(&[]);
    for code in LIBRARIES {
        let load = ["FUNCTION", "LOAD", &format!("#!lua name=l\n{code}")];
        let (here, there) = (ours.call(&load), theirs.call(&load));
        assert!(here == there && matches!(here, Value::Error(_)), "{code}\n  ours:  {here:?}\n  redis: {there:?}");
    }
}

#[test]
fn the_slow_log_has_no_address_for_what_scripts_call() {
    for product in products() {
        let server = Server::start(product, &["--slowlog-log-slower-than", "0"]);
        let mut client = server.client();
        client.ok(&["CLIENT", "SETNAME", "me"]);
        client.call(&["EVAL", "return redis.call('GET', 'a')", "0"]);
        let Value::Array(slow) = client.call(&["SLOWLOG", "GET", "2"]) else { panic!("the slow log is an array") };
        let who = |entry: &Value| match entry {
            Value::Array(parts) => crate::support::client::texts(&Value::Array(parts[4..].to_vec())),
            other => panic!("{other:?}"),
        };
        let address = who(&slow[0]).swap_remove(0);
        assert!(address.starts_with("127.0.0.1:"), "{product:?}: {address}");
        assert_eq!([who(&slow[0]), who(&slow[1])], [[&address[..], "me"], ["?:0", ""]], "{product:?}");
    }
}

/// Waits until a client is told that a script runs too long.
fn wait_for_busy(client: &mut Client) {
    wait_until(PATIENCE, || matches!(client.call(&["PING"]), Value::Error(text) if text.starts_with(b"BUSY")));
}

fn connect_with_threshold() -> (Server, Client, Client) {
    // Who leaves without saving waits for nothing.
    let server = ours(&["--busy-reply-threshold", "20", "--save", "", "--shutdown-timeout", "600"]);
    let (runs, asks) = (server.client(), server.client());
    (server, runs, asks)
}

#[test]
fn others_are_told_while_a_script_takes_long_and_may_end_it() {
    let (_server, mut runs, mut asks) = connect_with_threshold();
    assert_eq!(asks.call(&["SCRIPT", "KILL"]), Value::Error(b"NOTBUSY No scripts in execution right now.".to_vec()));
    runs.send(&["EVAL", "redis.call('get', 'a') while true do pcall(function() while true do end end) end", "0"]);
    wait_for_busy(&mut asks);
    let busy = "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
    assert_eq!(asks.call(&["SHUTDOWN"]), Value::Error(busy.into()));
    assert_eq!(asks.call(&["FUNCTION", "KILL"]), Value::Error(busy.into()));
    assert_eq!(asks.call(&["SCRIPT", "KILL"]), Value::Simple(b"OK".to_vec()));
    let Value::Error(text) = runs.reply() else { panic!("a script that was killed has failed") };
    assert!(String::from_utf8_lossy(&text).starts_with("ERR Script killed by user with SCRIPT KILL..."));
    assert_eq!(asks.call(&["PING"]), Value::Simple(b"PONG".to_vec()));
}

#[test]
fn a_script_that_has_written_is_only_ended_with_the_server() {
    let (mut server, mut runs, mut asks) = connect_with_threshold();
    runs.send(&["EVAL", "redis.call('set', 'a', 1) while true do end", "0"]);
    wait_for_busy(&mut asks);
    assert!(matches!(asks.call(&["SCRIPT", "KILL"]), Value::Error(text) if text.starts_with(b"UNKILLABLE")));
    asks.send(&["SHUTDOWN", "NOSAVE"]);
    assert!(server.wait_for_end().success());
}

#[test]
fn a_stop_that_waits_for_a_script_can_be_hastened() {
    let mut server = ours(&["--busy-reply-threshold", "20", "--save", "100 1", "--shutdown-timeout", "600"]);
    let (mut runs, mut asks) = (server.client(), server.client());
    runs.send(&["EVAL", "redis.call('set', 'a', 1) while true do redis.call('get', 'a') end", "0"]);
    wait_for_busy(&mut asks);
    server.signal("TERM");
    server.expect_log("User requested shutdown");
    asks.send(&["SHUTDOWN", "NOSAVE"]);
    assert!(server.wait_for_end().success());
}

#[test]
fn a_transaction_goes_on_after_a_script_that_takes_long() {
    let (_server, mut runs, mut asks) = connect_with_threshold();
    let slow = "local n = 0 for i = 1, 3e7 do n = n + 1 end redis.call('rpush', 'l', ARGV[1]) return n";
    for request in [
        &["MULTI"][..],
        &["RPUSH", "l", "a"],
        &["EVAL", slow, "0", "b"],
        &["EVAL", slow, "0", "c"],
        &["LRANGE", "l", "0", "-1"],
    ] {
        runs.call(request);
    }
    runs.send(&["EXEC"]);
    wait_for_busy(&mut asks);
    let texts = |words: &[&str]| Value::Array(words.iter().map(|w| Value::Bulk(w.as_bytes().to_vec())).collect());
    let n = Value::Int(30_000_000);
    assert_eq!(runs.reply(), Value::Array(vec![Value::Int(1), n.clone(), n, texts(&["a", "b", "c"])]));
    assert_eq!(asks.call(&["LLEN", "l"]), Value::Int(3));
}

#[test]
fn a_client_that_leaves_does_not_end_its_script() {
    let (_server, mut runs, mut asks) = connect_with_threshold();
    runs.send(&["EVAL", "redis.call('set', 'a', 1) for i = 1, 3e7 do end redis.call('set', 'b', 2) return 1", "0"]);
    wait_for_busy(&mut asks);
    drop(runs);
    wait_until(PATIENCE, || asks.call(&["GET", "b"]) == Value::Bulk(b"2".to_vec()));
}

#[test]
fn replicas_get_what_a_script_did_as_one_step() {
    let primary = ours(&[]);
    let replica = ours(&["--replicaof", &format!("127.0.0.1 {}", primary.port)]);
    replica.wait_for_link();
    let mut client = primary.client();
    let script = "redis.call('set', 'a', 1) redis.call('spop', 'none') redis.call('incr', 'a') redis.set_repl(redis.REPL_NONE) redis.call('set', 'only', 'here') redis.set_repl(redis.REPL_ALL) redis.call('select', 3) return redis.call('set', 'b', 5, 'px', 100000)";
    assert_eq!(client.call(&["EVAL", script, "0"]), Value::Simple(b"OK".to_vec()));
    assert_eq!(client.call(&["WAIT", "1", "10000"]), Value::Int(1));
    let mut there = replica.client();
    assert_eq!(there.call(&["GET", "a"]), Value::Bulk(b"2".to_vec()));
    assert_eq!(there.call(&["EXISTS", "only"]), Value::Int(0));
    there.call(&["SELECT", "3"]);
    assert_eq!(there.call(&["GET", "b"]), Value::Bulk(b"5".to_vec()));
    assert!(
        matches!(there.call(&["EVAL", "return redis.call('set', 'x', 1)", "0"]), Value::Error(text) if text.starts_with(b"READONLY"))
    );
}

/// The time stands still for a script, also for one that is put aside.
#[test]
fn time_stands_still_for_a_script() {
    let server = ours(&[]);
    let mut client = server.client();
    let script = "redis.call('set', 'k', 'v', 'px', 30) local a = redis.call('time') for i = 1, 2e7 do end local b = redis.call('time') return {a[1] == b[1] and a[2] == b[2], redis.call('get', 'k')}";
    assert_eq!(client.call(&["EVAL", script, "0"]), Value::Array(vec![Value::Int(1), Value::Bulk(b"v".to_vec())]));
    wait_until(PATIENCE, || client.call(&["EXISTS", "k"]) == Value::Int(0));
}

/// What declares nothing is taken to need the data.
#[test]
fn a_script_that_waits_for_the_clock_ends() {
    let (_server, mut client, _) = connect_with_threshold();
    let script = "redis.call('set', 'k', 'v') local function now() local t = redis.call('time') return t[1] * 1000000 + t[2] end local t = now() + 1000 while now() < t do end return 'done'";
    assert_eq!(client.call(&["EVAL", script, "0"]), Value::Bulk(b"done".to_vec()));
}

#[test]
fn only_who_says_so_runs_on_old_data() {
    for product in products() {
        let server = Server::start(product, &["--replica-serve-stale-data", "no"]);
        let mut client = server.client();
        client.ok(&["REPLICAOF", "127.0.0.1", "1"]);
        let Value::Error(text) = client.call(&["EVAL", "return 1", "0"]) else { panic!("{product:?} runs it") };
        assert!(text.starts_with(b"MASTERDOWN"), "{product:?}");
        assert_eq!(client.call(&["EVAL", "#!lua flags=no-writes,allow-stale\nreturn 1", "0"]), Value::Int(1));
    }
}

#[test]
fn scripts_in_a_row_leave_others_their_turn() {
    const SCRIPTS: i64 = 60;
    let server = ours(&[]);
    let mut busy = server.client();
    let script = "for i = 1, 3000000 do end return redis.call('INCR', 'n')";
    (0..SCRIPTS).for_each(|_| busy.send(&["EVAL", script, "0"]));
    wait_until(PATIENCE, || server.int(&["INCRBY", "n", "0"]) > 0);
    assert!(server.int(&["INCRBY", "n", "0"]) < SCRIPTS / 2, "it was served while scripts still waited");
    (1..=SCRIPTS).for_each(|n| assert_eq!(busy.reply(), Value::Int(n)));
}

#[test]
fn who_waits_for_a_pause_or_a_script_is_served_in_the_order_of_coming() {
    let server = ours(&[]);
    let mut clients = [(); 4].map(|()| server.client());
    let waiting = |n: i64| wait_until(PATIENCE, || server.number("blocked_clients") == n);
    server.ok(&["CLIENT", "PAUSE", "100000", "WRITE"]);
    for (before, n) in [3, 1, 2, 0].into_iter().enumerate() {
        clients[n].send(&["RPUSH", "l", &n.to_string()]);
        waiting(before as i64 + 1);
    }
    server.ok(&["CLIENT", "UNPAUSE"]);
    clients.iter_mut().for_each(|client| _ = client.reply());
    assert_eq!(crate::support::client::texts(&server.call(&["LRANGE", "l", "0", "-1"])), ["3", "1", "2", "0"]);
}

#[test]
fn what_was_sent_during_a_script_is_run_though_its_client_has_gone() {
    // A request that gets BUSY does not run, and on a busy machine the script outlasts the default threshold.
    let server = ours(&["--busy-reply-threshold", "600000"]);
    let mut busy = server.client();
    busy.send(&["EVAL", "for i = 1, 30000000 do end return 1", "0"]);
    let mut gone = server.client();
    gone.send(&["SET", "x", "1"]);
    drop(gone);
    busy.send(&["SET", "y", "1"]);
    drop(busy);
    wait_until(PATIENCE, || server.call(&["EXISTS", "x", "y"]) == Value::Int(2));
    wait_until(PATIENCE, || server.number("connected_clients") == 1);
}

#[test]
fn errors_name_register_function_as_the_library_spells_it() {
    let server = ours(&[]);
    for table in ["redis", "server"] {
        let error = server.text(&["FUNCTION", "LOAD", &format!("#!lua name=l\n{table}.register_function()")]);
        assert!(error.ends_with(&format!("wrong number of arguments to {table}.register_function")), "{error}");
    }
}

#[test]
fn script_show_returns_the_source_until_it_is_flushed() {
    let server = ours(&[]);
    let sha = server.text(&["SCRIPT", "LOAD", "return 1"]);
    assert_eq!(server.text(&["SCRIPT", "SHOW", &sha]), "return 1");
    server.ok(&["SCRIPT", "FLUSH"]);
    assert!(server.text(&["SCRIPT", "SHOW", &sha]).contains("NOSCRIPT"));
}
