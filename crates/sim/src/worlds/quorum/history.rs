//! What clients asked and were told, and whether that is linearizable. `porcupine-rs` decides, key by key.
//!
//! A command that got an error did not run, so it is left out. One whose outcome is unknown may take effect at any later time, or never.
//! Trying both for each would take exponential time, so it is kept only if the group's data holds it in the end. Leaving out more can
//! only make a history fail, never pass. For the same reason those that are kept must take effect in the order in which they ran.
//!
//! The search is exponential in the calls that overlap, too, and a frozen relay makes dozens overlap. So the order of the
//! data's versions is tried first. If that order is right, it is the proof that the search would look for.

use super::store::{Command, KEYS, Value, value_of};
use porcupine_rs::{Model, Operation};

/// How a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It has not, or its connection closed.
    Unknown,
    /// With an error.
    Refused,
    /// With this answer, at this instant.
    Answered(Value, i64),
}

/// One command of a client, or an expiry.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub command: Command,
    began: i64,
    /// When a server ran it.
    ran: Option<i64>,
    /// How many changes that server's data had then.
    changes_before: u32,
    pub end: End,
    /// The group whose promise covers it, as the checker numbers them.
    pub group: Option<usize>,
}

/// All calls. A call's position is its number.
#[derive(Debug, Default)]
pub struct History {
    pub calls: Vec<Call>,
    /// Counts beginnings and ends, which orders those of one millisecond too.
    instant: i64,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The key had this value when the group was founded.
    Inherited(Value),
    /// A call, its number and its answer.
    Answered(Command, u32, Value),
    /// A call, its number, and how many calls without an answer ran before it.
    Unanswered(Command, u32, usize),
}

/// One key, as its clients may expect it to behave.
#[derive(Clone, Debug)]
struct Register;

impl Model for Register {
    /// The value, and how many calls without an answer have taken effect.
    type State = (Value, usize);
    type Op = Step;
    type Metadata = ();

    fn init() -> Self::State {
        (0, 0)
    }

    fn step(&(value, turns): &Self::State, step: &Step) -> (bool, Self::State) {
        match *step {
            Step::Inherited(value) => (true, (value, turns)),
            Step::Answered(command, number, answer) => {
                let (expected, value) = apply(command, number, value);
                (expected.is_none_or(|expected| expected == answer), (value, turns))
            }
            Step::Unanswered(command, number, turn) => (turn == turns, (apply(command, number, value).1, turns + 1)),
        }
    }
}

/// The answer to a call, if it depends on the key's value, and the new value.
fn apply(command: Command, number: u32, value: Value) -> (Option<Value>, Value) {
    match command {
        Command::Get(_) | Command::GetPair(..) => (Some(value), value),
        Command::Set(_) => (None, value_of(number)),
        Command::SetIfAbsent(_) => (Some(value), if value == 0 { value_of(number) } else { value }),
        Command::Increment(_) => (Some(value + 1), value + 1),
        Command::Expire(_) => (None, 0),
        Command::Restore(..) | Command::Publish | Command::Share(_) => (None, value),
    }
}

impl History {
    /// A call begins. Returns its number.
    pub fn begin(&mut self, command: Command) -> u32 {
        self.instant += 1;
        self.calls.push(Call {
            command,
            began: self.instant,
            ran: None,
            changes_before: 0,
            end: End::Unknown,
            group: None,
        });
        self.calls.len() as u32 - 1
    }

    /// A relay has sent a call to another primary. Returns the number of that try, whose outcome is its own.
    pub fn repeat(&mut self, number: u32) -> u32 {
        self.calls.push(Call { ran: None, end: End::Unknown, group: None, ..self.calls[number as usize] });
        self.calls.len() as u32 - 1
    }

    /// The call cannot have taken effect before now. That can only make a history fail. It spares the checker all orders of
    /// the many pipelined calls that wait for one failover, which would take exponential time.
    pub fn postpone(&mut self, number: u32) {
        self.instant += 1;
        self.calls[number as usize].began = self.instant;
    }

    /// A server runs it, on data that has had so many changes.
    pub fn run(&mut self, number: u32, changes_before: u32) {
        self.instant += 1;
        self.calls[number as usize].ran = Some(self.instant);
        self.calls[number as usize].changes_before = changes_before;
    }

    /// Its client gets an answer, or an error.
    pub fn end(&mut self, number: u32, answer: Option<Value>) {
        self.instant += 1;
        self.calls[number as usize].end = answer.map_or(End::Refused, |value| End::Answered(value, self.instant));
    }

    /// The first key whose covered calls are not linearizable. The data began with `inherited`, and holds the calls for which `is_kept`
    /// is true.
    pub fn first_wrong_key(
        &self,
        is_covered: impl Fn(&Call) -> bool,
        inherited: [Value; KEYS],
        is_kept: &[bool],
    ) -> Option<usize> {
        let operation = |op, call_time, return_time| Operation::<Register> {
            client_id: None,
            call_time,
            return_time,
            op,
            metadata: None,
        };
        (0..KEYS).find(|key| {
            let mut operations = vec![operation(Step::Inherited(inherited[*key]), -1, 0)];
            let mut unanswered = Vec::new();
            for (number, call) in (0..).zip(&self.calls) {
                match call.end {
                    _ if !is_covered(call) || call.command.key() != Some(*key) => {}
                    End::Answered(value, ended) => {
                        operations.push(operation(Step::Answered(call.command, number, value), call.began, ended));
                    }
                    End::Unknown if is_kept[number as usize] => unanswered.push((number, call)),
                    End::Unknown | End::Refused => {}
                }
            }
            unanswered.sort_by_key(|(_, call)| call.ran);
            for (turn, (number, call)) in unanswered.into_iter().enumerate() {
                operations.push(operation(Step::Unanswered(call.command, number, turn), call.began, i64::MAX));
            }
            !self.is_right_in_order_of_data(&operations, is_kept) && !porcupine_rs::check_operations(&operations)
        })
    }

    fn is_right_in_order_of_data(&self, operations: &[Operation<Register>], is_kept: &[bool]) -> bool {
        let place = |operation: &&Operation<Register>| match operation.op {
            Step::Inherited(_) => None,
            Step::Answered(_, number, _) | Step::Unanswered(_, number, _) => {
                let call = &self.calls[number as usize];
                Some((call.changes_before, is_kept[number as usize], call.began))
            }
        };
        let mut ordered: Vec<_> = operations.iter().collect();
        ordered.sort_by_key(place);

        let mut state = Register::init();
        let mut last_began = i64::MIN;
        for operation in ordered {
            let (is_legal, next) = Register::step(&state, &operation.op);
            last_began = last_began.max(operation.call_time);
            if !is_legal || operation.return_time < last_began {
                return false;
            }
            state = next;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs calls one after another. A call without an answer stays unknown, and is kept.
    fn is_linearizable(calls: &[(Command, Option<Value>)]) -> bool {
        let mut history = History::default();
        for (command, answer) in calls {
            let number = history.begin(*command);
            if answer.is_some() {
                history.end(number, *answer);
            }
        }
        history.first_wrong_key(|_| true, [7; KEYS], &vec![true; calls.len()]).is_none()
    }

    #[test]
    fn a_stale_read_is_wrong_although_it_fits_the_version_that_it_has_read() {
        let mut history = History::default();
        for (command, answer) in [(Command::Set(1), 0), (Command::Get(1), 7)] {
            let number = history.begin(command);
            history.run(number, 0);
            history.end(number, Some(answer));
        }
        assert_eq!(history.first_wrong_key(|_| true, [7; KEYS], &[true, false]), Some(1));
    }

    #[test]
    fn many_overlapping_calls_need_no_search() {
        let mut history = History::default();
        let sets: Vec<u32> = (0..60).map(|_| history.begin(Command::Set(1))).collect();
        for (changes, number) in (0..).zip(sets.iter().rev()) {
            history.run(*number, changes);
        }
        for number in sets {
            history.end(number, Some(0));
        }

        let get = history.begin(Command::Get(1));
        history.run(get, 60);
        history.end(get, Some(value_of(0)));
        assert_eq!(history.first_wrong_key(|_| true, [7; KEYS], &[true; 61]), None);
    }

    #[test]
    fn a_lost_write_and_a_value_that_comes_back_are_not_linearizable() {
        let (set, get, new) = (Command::Set(1), Command::Get(1), Some(value_of(0)));
        assert!(is_linearizable(&[(set, Some(0)), (get, new)]));
        assert!(!is_linearizable(&[(set, Some(0)), (get, Some(7))]));
        assert!(is_linearizable(&[(set, None), (get, Some(7)), (get, new)]));
        assert!(!is_linearizable(&[(set, None), (get, new), (get, Some(7))]));
        assert!(!is_linearizable(&[(Command::Increment(1), Some(8)), (Command::Increment(1), Some(8))]));
        assert!(!is_linearizable(&[(Command::Expire(1), None), (get, Some(0)), (Command::SetIfAbsent(1), Some(7))]));
    }
}
