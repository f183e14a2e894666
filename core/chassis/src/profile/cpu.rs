//! CPU profiles: a timer interrupts whatever runs, a hundred times per second of CPU time, and records its stack.

use std::time::Duration;

use nix::sys::signal::{Signal, raise};
use pprof::{Error, Frames, ProfilerGuard, ProfilerGuardBuilder};

use super::{Profile, StackFrame};

/// As in Go. It costs about a hundredth of the CPU time.
const FREQUENCY_HZ: i32 = 100;
const PERIOD_NS: i64 = 1_000_000_000 / FREQUENCY_HZ as i64;

/// No stack is recorded in these libraries: to look up a function may take a lock that the interrupted thread holds.
const SPARED: [&str; 4] = ["libc", "libgcc", "pthread", "vdso"];

/// Records stacks until it is dropped. A process can have one.
pub(crate) struct Sampling(ProfilerGuard<'static>);

impl Sampling {
    /// Starts to record. The first time, it reads the program's unwinding tables.
    ///
    /// # Errors
    /// When there is one already, or the system has no timer for it.
    pub(crate) fn start() -> Result<Self, Error> {
        let builder = ProfilerGuardBuilder::default().blocklist(&SPARED);
        // The first signal reads the tables, for which it allocates: fatal where it interrupts the allocator. So it comes
        // here, and long before that of a timer.
        let guard = builder.clone().frequency(1).build()?;
        raise(Signal::SIGPROF).map_err(std::io::Error::from)?;
        drop(guard);
        builder.frequency(FREQUENCY_HZ).build().map(Self)
    }

    /// Stops, and looks up the names of the functions, which can take seconds.
    ///
    /// # Errors
    /// When the recorded stacks cannot be read.
    pub(crate) fn finish(self, duration: Duration) -> Result<Profile, Error> {
        let report = self.0.report().build()?;
        drop(self);
        let duration_ns = i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
        let cpu = ("cpu", "nanoseconds");
        let mut profile = Profile::new(&[("samples", "count"), cpu])
            .with_period(cpu, PERIOD_NS, duration_ns)
            .with_note(
                "Time spent in libc, such as copying memory and system calls, is not included.",
            );
        for (stack, count) in &report.data {
            let count = *count as i64;
            profile.add(&frames(stack), &[count, count * PERIOD_NS], &stack.thread_name);
        }
        Ok(profile)
    }
}

fn frames(stack: &Frames) -> Vec<Vec<StackFrame>> {
    let frame = |symbol: &pprof::Symbol| StackFrame {
        function: symbol.name(),
        file: symbol.filename().into_owned(),
        line: i64::from(symbol.lineno()),
    };
    stack.frames.iter().map(|call| call.iter().map(frame).collect()).collect()
}
