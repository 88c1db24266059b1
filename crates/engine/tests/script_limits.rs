//! What a script cannot do to the process.

use crate::support::{Server, show, words};

/// Replies that are many times larger than the data are an error of the script, which it may catch.
#[test]
fn a_reply_that_no_script_can_hold_is_an_error() {
    let mut s = Server::new();
    let long = "x".repeat(10_000);
    for line in ["SET k VALUE", "RPUSH l VALUE VALUE", "HSET h f VALUE", "SADD s VALUE", "ZADD z 1 VALUE"] {
        s.run(&line.replace("VALUE", &long));
    }
    // An interpreter gets no more either.
    s.configure(|config| config.lua_memory_limit.0 = 5_000_000);
    for (call, n) in [
        ("'MGET', unpack(many('k'))", 7000),
        ("'HMGET', 'h', unpack(many('f'))", 7000),
        ("'SORT', 'l', 'BY', 'none', unpack(many('GET', '#'))", 7000),
        ("'SRANDMEMBER', 's', -5000", 0),
        ("'HRANDFIELD', 'h', -5000, 'WITHVALUES'", 0),
        ("'ZRANDMEMBER', 'z', -5000", 0),
    ] {
        let script = format!(
            "local function many(...) local t, n = {{}}, select('#', ...)
                 for i = 1, {n} do t[i] = select((i - 1) % n + 1, ...) end return t end
             local reply = redis.pcall({call})
             return {{reply.err, redis.call('GET', 'none')}}"
        );
        let reply = s.run_words(s.first, &[&words("EVAL")[..], &[script.into()], &words("0")[..]].concat());
        assert_eq!(show(&reply), r#"["ERR not enough memory for the reply to this command", nil]"#, "{call}");
    }
}

/// What scripts use is no data, and nobody's keys are evicted for it.
#[test]
fn the_memory_of_scripts_does_not_count_towards_maxmemory() {
    let mut s = Server::new();
    s.configure(|config| config.maxmemory = options::values::MemoryLimit::of_bytes(20_000_000));
    let script = "local t = {} for i = 1, 30 do t[i] = string.rep('y', 1000000 - i) end return #t";
    for _ in 0..2 {
        let reply = s.run_words(s.first, &[&words("EVAL")[..], &[script.into()], &words("0")[..]].concat());
        assert_eq!(show(&reply), "30");
        assert_eq!(show(&s.run("SET k v")), "+OK");
    }
}

#[test]
fn code_that_compiles_in_quadratic_time_is_refused() {
    let (mut s, code) = (Server::new(), format!("return {}a", "a or ".repeat(1_000_000)));
    let reply = show(&s.run_words(s.first, &["EVAL", &code, "0"]));
    assert!(reply.contains("compiling takes more than a second"), "{reply}");
    let mut s = Server::with_clock(|| std::time::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64);
    let reply = show(&s.run_words(s.first, &["FUNCTION", "LOAD", &format!("#!lua name=slow\n{code}")]));
    assert!(reply.contains("FUNCTION LOAD timeout"), "{reply}");
    assert_eq!(show(&s.run_words(s.first, &["EVAL", "return 1", "0"])), "1");
}

#[test]
fn endless_writes_end_when_their_effects_reach_the_limit_of_a_transaction() {
    let mut s = Server::new();
    s.configure(|config| config.client_query_buffer_limit.0 = 5_000_000);
    for call in ["'SET', 'k'", "'PUBLISH', 'c'"] {
        let script = format!("local v = ('x'):rep(1e5) for i = 1, 500 do redis.call({call}, v) end");
        let reply = show(&s.run_words(s.first, &["EVAL", &script, "0"]));
        assert!(reply.contains("exceed client-query-buffer-limit"), "{reply}");
        assert!(s.take_stream().len() < 5_200_000);
    }
}

#[test]
fn invented_error_codes_do_not_hide_those_of_the_server() {
    let mut s = Server::new();
    (0..200).for_each(|n| drop(s.run_words(s.first, &["EVAL", &format!("return {{err='E{n} x'}}"), "0"])));
    s.run("EVALSHA none 0");
    assert_eq!(["ERRORSTATS_OVERFLOW", "NOSCRIPT"].map(|code| s.engine.stats().errors[code.as_bytes()]), [72, 1]);
}
