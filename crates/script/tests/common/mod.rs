//! Runs scripts without a server: a few commands answer what the tests need.

use resp::Out;
use script::{Answer, CompileError, Job, Kind, Running, Step, Vm};

/// What came of a script: its encoded reply, or its error.
pub type Outcome = Result<String, String>;

/// Runs a script; after so many pauses it is killed.
pub fn run_for(vm: Vm, code: &str, pauses_max: usize) -> (Vm, Outcome) {
    crate::watchdog::watch();
    let mut vm = vm;
    let function = match vm.compile(code.as_bytes()) {
        Ok(function) => function,
        Err(CompileError::Wrong(why)) => return (vm, Err(String::from_utf8_lossy(&why).into_owned())),
        Err(CompileError::NoMemory) => return (vm, Err("not enough memory".into())),
    };
    let mut run = vm.start(Job::Call { function, keys: &[b"key"], args: &[b"1", b"two"] }, Out::default());
    let (mut answer, mut pauses) = (Answer::Go, 0);
    loop {
        match run.step(answer) {
            Step::Call => {
                let args = run.request();
                let reply = match &args[0] {
                    b"ECHO" => [b"$", args[1].len().to_string().as_bytes(), b"\r\n", &args[1], b"\r\n"].concat(),
                    b"OK" => b"+OK\r\n".to_vec(),
                    b"NONE" => b"*-1\r\n".to_vec(),
                    b"BIG" => b"*2\r\n:9007199254740993\r\n*-1\r\n".to_vec(),
                    b"MAP" => b"%1\r\n$1\r\na\r\n,1.5\r\n".to_vec(),
                    b"LIST" => b"*3\r\n:1\r\n$-1\r\n*1\r\n+x\r\n".to_vec(),
                    _ => b"-ERR no such command\r\n".to_vec(),
                };
                *run.reply() = reply;
            }
            Step::MayRun => *run.reply() = b"1".to_vec(),
            Step::Log(_) | Step::Debug(_) => {}
            Step::Pause => {
                pauses += 1;
                if pauses > pauses_max {
                    answer = Answer::Kill("killed");
                }
            }
            Step::Done => break,
        }
    }
    let outcome = match run.take_failure() {
        None => Ok(String::from_utf8_lossy(&run.out().buf).into_owned()),
        Some(failure) => Err(String::from_utf8_lossy(&failure.text).into_owned()),
    };
    let mut vm = run.finish();
    vm.forget(function);
    (vm, outcome)
}

/// Gives a script this answer until it comes to this step.
#[track_caller]
pub fn step_until(run: &mut Running, answer: Answer, wanted: Step) {
    crate::watchdog::watch();
    let began = std::time::Instant::now();
    while run.step(answer) != wanted {
        assert!(began.elapsed().as_secs() < 120, "the script does not come to {wanted:?}");
    }
}

/// Runs a script in an interpreter of its own, with 32 MB.
pub fn run(code: &str) -> Outcome {
    run_for(Vm::new(Kind::Scripts, 32 << 20, 1), code, 10_000).1
}
