//! How the kernel shares the processors among threads.

use std::io;
use std::time::Duration;

/// Marks the calling thread as one that computes (`SCHED_BATCH`): it gets its part of the processors, but does not take one from a thread
/// that is at work when it wakes up.
pub fn never_interrupt_others() -> io::Result<()> {
    let priority = libc::sched_param { sched_priority: 0 };
    // SAFETY: the call reads the structure, which lives until it returns; 0 names the calling thread.
    if unsafe { libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const priority) } != 0 {
        return Err(io::Error::last_os_error());
    }
    shorten_slices();
    Ok(())
}

/// Asks for turns of a quarter of a millisecond instead of several milliseconds; the thread's share stays the same. Kernels before 6.12
/// ignore the request.
fn shorten_slices() {
    // SAFETY: the structure consists of integers. Both calls use it only while they run, within the given size.
    unsafe {
        let mut attributes: libc::sched_attr = std::mem::zeroed();
        if libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size_of::<libc::sched_attr>(), 0) == 0 {
            attributes.sched_runtime = 250_000;
            libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0);
        }
    }
}

/// Lets a waiting thread run if the calling one has used up its turn.
///
/// The kernel checks that only when it updates the thread's run time: at the next timer tick, up to 10 ms away, or when the thread reads
/// its CPU clock. Unlike `sched_yield`, this gives up none of the thread's share.
pub fn preemption_point() {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes the structure, which lives until it returns.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
}

/// The processor time of one thread, which any thread of the process can read.
#[derive(Clone, Copy, Debug)]
pub struct CpuClock(libc::clockid_t);

impl CpuClock {
    /// The clock of the calling thread.
    ///
    /// # Errors
    /// If the system has no such clocks.
    pub fn of_this_thread() -> io::Result<Self> {
        let mut clock = 0;
        // SAFETY: the calling thread is alive, and the call writes the integer, which lives until it returns.
        match unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock) } {
            0 => Ok(Self(clock)),
            code => Err(io::Error::from_raw_os_error(code)),
        }
    }

    /// How long the thread has run so far.
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn read(self) -> io::Result<Duration> {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the call writes the structure, which lives until it returns. An unknown clock is only an error.
        if unsafe { libc::clock_gettime(self.0, &raw mut time) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }

    /// Sleeps until the thread, which is not the caller, has run for this much longer.
    ///
    /// # Errors
    /// If a signal ends the sleep, or the system cannot sleep by such a clock.
    pub fn sleep(self, time: Duration) -> io::Result<()> {
        let time = libc::timespec { tv_sec: time.as_secs() as _, tv_nsec: time.subsec_nanos() as _ };
        // SAFETY: the call only reads the structure, and gets no place for the remaining time.
        match unsafe { libc::clock_nanosleep(self.0, 0, &raw const time, std::ptr::null_mut()) } {
            0 => Ok(()),
            code => Err(io::Error::from_raw_os_error(code)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_thread_sees_that_a_thread_computes() {
        let clock = CpuClock::of_this_thread().unwrap();
        let goal = clock.read().unwrap() + Duration::from_millis(20);
        while clock.read().unwrap() < goal {}
        assert!(std::thread::spawn(move || clock.read().unwrap()).join().unwrap() >= goal);
    }

    #[test]
    fn a_sleep_by_the_clock_of_a_thread_ends_only_when_that_thread_computes() {
        let clock = CpuClock::of_this_thread().unwrap();
        let before = clock.read().unwrap();
        let sleeper = std::thread::spawn(move || clock.sleep(Duration::from_millis(20)).and_then(|()| clock.read()));

        std::thread::sleep(Duration::from_millis(50));
        while !sleeper.is_finished() && clock.read().unwrap() < before + Duration::from_secs(10) {}
        assert!(sleeper.is_finished());
        assert!(sleeper.join().unwrap().unwrap() >= before + Duration::from_millis(20));
    }

    #[test]
    fn only_the_calling_thread_is_marked() {
        // SAFETY: the call takes a number and returns one.
        let policy = || unsafe { libc::sched_getscheduler(0) };
        let marked = std::thread::spawn(move || {
            never_interrupt_others().unwrap();
            policy()
        });
        assert_eq!((marked.join().unwrap(), policy()), (libc::SCHED_BATCH, libc::SCHED_OTHER));
    }
}
