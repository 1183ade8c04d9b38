//! The machines' own clocks.

use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate_sim::platform::{Machine, SimInstant, SimRuntime, World, WorldConfig, global_now, run};

const SEC: Duration = Duration::from_secs(1);

/// How long a task took by the machine's clock, and by the world's.
async fn measure<F: Future<Output = ()> + Send + 'static>(machine: &Machine, task: F) -> (Duration, Duration) {
    let task = machine.spawn(async move {
        let local = SimInstant::now();
        let global = global_now();
        task.await;
        (local.elapsed(), Duration::from_nanos(global_now() - global))
    });
    task.expect("a process runs").await.expect("it ends")
}

/// Begins when it is first polled, on the machine that polls it.
async fn sleep(duration: Duration) {
    SimRuntime::sleep(duration).await;
}

fn world() -> (World, Machine, Machine) {
    let world = World::new(WorldConfig::default());
    let a = world.machine("a");
    let b = world.machine("b");
    (world, a, b)
}

fn near(duration: Duration, expected_us: u64) -> bool {
    duration.abs_diff(Duration::from_micros(expected_us)) < Duration::from_micros(2)
}

#[test]
fn timers_run_by_the_clock_of_their_machine() {
    run(1, || async {
        let (_world, fast, slow) = world();
        fast.set_clock_drift(20_000);
        slow.set_clock_drift(-20_000);
        slow.step_clock(100 * SEC);
        for (machine, global_us) in [(&fast, 980_392), (&slow, 1_020_408)] {
            drop(machine.boot(|platform| async move { drop(platform) }));
            let (local, global) = measure(machine, sleep(SEC)).await;
            assert!(near(local, 1_000_000) && near(global, global_us), "{machine:?}: {local:?} {global:?}");
            let timeout = async { _ = SimRuntime::timeout(SEC, std::future::pending::<()>()).await };
            assert!(near(measure(machine, timeout).await.1, global_us));
        }
        let ahead = slow.spawn(async { SimInstant::now() }).expect("it runs").await.expect("it ends");
        assert!(ahead - SimInstant::now() > 99 * SEC, "{ahead:?}");
        let before = global_now();
        SimRuntime::sleep(SEC).await;
        assert!(near(Duration::from_nanos(global_now() - before), 1_000_000), "outside of machines time is exact");
        for machine in &[fast, slow] {
            machine.kill();
        }
    });
}

#[test]
fn sleep_follows_clock_steps_and_drift_changes() {
    run(1, || async {
        let (_world, machine, other) = world();
        for machine in [&machine, &other] {
            machine.set_clock_drift(0);
            drop(machine.boot(|platform| async move { drop(platform) }));
        }
        let stepped = machine.clone();
        let drifting = machine.clone();
        let change = SimRuntime::spawn(async move {
            SimRuntime::sleep(SEC).await;
            stepped.step_clock(4 * SEC);
        });
        let (local, global) = measure(&machine, sleep(10 * SEC)).await;
        assert!(near(local, 10_000_000) && near(global, 6_000_000), "{local:?} {global:?}");
        change.await.expect("it ends");
        let change = SimRuntime::spawn(async move {
            SimRuntime::sleep(5 * SEC).await;
            drifting.set_clock_drift(-100_000);
        });
        let both = futures_util::future::join(measure(&machine, sleep(14 * SEC)), measure(&other, sleep(14 * SEC)));
        let ((local, global), (_, exact)) = both.await;
        assert!(near(local, 14_000_000) && near(global, 15_000_000) && near(exact, 14_000_000), "{local:?} {global:?}");
        change.await.expect("it ends");
        let stepped = machine.clone();
        let (_, global) = measure(&machine, async move { stepped.step_clock(SEC) }).await;
        assert!(near(global, 0));
        for machine in &[machine, other] {
            machine.kill();
        }
    });
}
