//! The clock of the benchmarks. Child processes inherit its file descriptors, so it cannot share an
//! executable with tests that count a server's descriptors.

#![cfg(target_os = "linux")]

#[path = "../benches/parts/cpu_time.rs"]
mod cpu_time;

use std::sync::mpsc;

use shoal_testkit::{Worker, wait_for};

#[test]
fn clock_of_another_thread_advances_and_keeps_its_value_after_the_exit() {
    let (pid, (sender, receiver)) = (std::process::id(), mpsc::channel());
    let worker = Worker::start(move |is_running| {
        sender.send(rustix::thread::gettid().as_raw_pid()).unwrap();
        while is_running() {}
    });
    let thread = receiver.recv().unwrap().cast_unsigned();
    let read = || cpu_time::nanos_by_thread(pid).unwrap()[&thread];
    let first = read();
    wait_for("the clock to advance", || read() > first);
    worker.stop();
    wait_for("the thread to exit", || {
        !std::fs::exists(format!("/proc/{pid}/task/{thread}")).unwrap()
    });
    let last = read();
    assert!(last > first);
    assert!(cpu_time::nanos(pid).unwrap() > last);
    assert_eq!(read(), last);
}
