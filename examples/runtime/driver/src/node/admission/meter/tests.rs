//! Runs a meter against a bottleneck behind a delay.

use super::*;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Serves one write after the other.
struct Bottleneck {
    meter: Meter,
    cost: Duration,
    delay: Duration,
    now: Duration,
    busy_until: Duration,
    /// The start and the end of each write.
    writes: Vec<(Checkpoint, Duration)>,
    /// The number of those that the meter has seen end.
    ended: usize,
    waiting: usize,
}

impl Bottleneck {
    /// Draws a bottleneck that has served a single write.
    fn draw(rng: &mut fastrand::Rng) -> Bottleneck {
        let (cost, delay) = (Duration::from_millis(rng.u64(2..100)), Duration::from_millis(rng.u64(..1_000)));
        let (meter, now, busy_until, writes, ended, waiting) = Default::default();
        let mut it = Bottleneck { meter, cost, delay, now, busy_until, writes, ended, waiting };
        it.offer(1.0, cost);
        it.offer(0.0, 2 * delay + cost);
        it
    }

    fn times(&self) -> Times {
        times(self.delay.max(self.cost))
    }

    /// Offers this multiple of the capacity. Returns the most writes that have waited at once.
    fn offer(&mut self, factor: f64, time: Duration) -> usize {
        let (end, mut due, mut most) = (self.now + time, 0.0, 0);
        while self.now < end {
            while let Some(&(start, _)) = self.writes.get(self.ended).filter(|it| it.1 <= self.now) {
                self.meter.on_finished(1, 64 << 10, Duration::ZERO, start, self.now);
                self.ended += 1;
            }
            self.meter.advance(self.ended == self.writes.len(), self.times(), self.now);
            due += factor / 2.0;
            self.waiting += due as usize;
            due %= 1.0;
            let limit = self.meter.limit(TIMEOUT, self.times(), self.now);
            while self.waiting > 0 && self.writes.len() - self.ended < limit {
                self.busy_until = self.busy_until.max(self.now) + self.cost;
                self.writes.push((self.meter.start(self.now), self.busy_until + self.delay));
                self.waiting -= 1;
            }
            self.meter.is_full = self.waiting > 0;
            most = most.max(self.waiting);
            self.now += self.cost / 2;
        }
        most
    }
}

fn times(fixed: Duration) -> Times {
    Times::new(fixed, Duration::ZERO, Duration::ZERO, 1)
}

fn for_any(test: impl Fn(Bottleneck, &mut fastrand::Rng)) {
    for seed in 0..cases::of(60) {
        let mut rng = fastrand::Rng::with_seed(seed);
        test(Bottleneck::draw(&mut rng), &mut rng);
    }
}

/// Draws a time between a microsecond and a quarter of an hour.
fn any_time(rng: &mut fastrand::Rng) -> Duration {
    Duration::from_micros(rng.u64(..1 << 30) >> rng.u8(..32))
}

/// Returns a meter with a random past, and the present time.
fn any_meter(rng: &mut fastrand::Rng) -> (Meter, Duration) {
    let (mut meter, mut now, mut starts) = (Meter::default(), Duration::ZERO, Vec::new());
    for _ in 0..rng.u8(..20) {
        starts.push(meter.start(now));
        now += any_time(rng);
        meter.is_full = rng.bool();
        match rng.u8(..6) {
            0 => meter.on_timeout(now.mul_f64(rng.f64()), Duration::ZERO, now),
            1..4 => meter.on_finished(
                rng.usize(1..10_000),
                64 << 10,
                Duration::ZERO,
                starts.remove(rng.usize(..starts.len())),
                now,
            ),
            _ => {}
        }
    }
    (meter, now)
}

#[test]
fn no_write_waits_below_the_capacity_however_suddenly_the_load_begins() {
    for_any(|mut it, rng| assert_eq!(it.offer(rng.f64(), TIMEOUT), 0));
}

#[test]
fn an_overloaded_bottleneck_stays_busy_and_its_backlog_short() {
    for_any(|mut it, rng| {
        it.offer(1.5 + 8.0 * rng.f64(), 5 * TIMEOUT);
        let first = it.writes.len();
        it.offer(2.0, 2 * TIMEOUT);
        let (writes, most) = (&it.writes[first..], it.times().longest * 3 / 2);
        assert!(it.cost * writes.len() as u32 >= 2 * TIMEOUT * 9 / 10, "{:?}", it.meter);
        assert!(writes.iter().all(|(start, end)| *end - start.at <= most), "{:?}", it.meter);
    });
}

#[test]
fn neither_a_stall_nor_a_longer_delay_leaves_a_trace() {
    for_any(|mut it, rng| {
        it.offer(0.5, TIMEOUT);
        it.busy_until += Duration::from_millis(rng.u64(..10_000));
        it.delay += Duration::from_millis(rng.u64(..3_000)) * u32::from(rng.bool());
        it.offer(0.5, 15 * TIMEOUT);
        assert_eq!(it.offer(0.5, TIMEOUT), 0, "{:?} {:?}", it.cost, it.delay);
    });
}

#[test]
fn a_write_with_nothing_ahead_is_admitted_whatever_the_meter_has_measured() {
    for_any(|_, rng| {
        let (meter, now) = any_meter(rng);
        for left in [Duration::ZERO, any_time(rng), Duration::MAX] {
            assert!(meter.admits(Ahead::default(), left, times(any_time(rng)), now + any_time(rng)));
        }
    });
}

#[test]
fn more_time_or_less_ahead_never_makes_a_write_wait() {
    for_any(|_, rng| {
        let (meter, now) = any_meter(rng);
        for _ in 0..100 {
            let [writes, share] = [(); 2].map(|()| rng.usize(..100_000) >> rng.u8(..18));
            let [work, left, fixed, gain] = [(); 4].map(|()| any_time(rng));
            let ahead = Ahead { writes, share, work };
            let less = Ahead { writes: rng.usize(..=writes), share, work: work.saturating_sub(gain) };
            if meter.admits(ahead, left, times(fixed), now) {
                assert!(meter.admits(less, left, times(fixed), now), "{meter:?} {ahead:?}");
                assert!(meter.admits(ahead, left + gain, times(fixed), now), "{meter:?} {ahead:?}");
                assert!(meter.admits(ahead, left, times(fixed + gain), now), "{meter:?} {ahead:?}");
            }
        }
    });
}

#[test]
fn a_share_is_granted_only_to_a_node_that_keeps_up_and_has_the_time() {
    for_any(|mut it, rng| {
        it.offer(rng.f64(), TIMEOUT);
        // This much work exceeds the plan, so only the share admits the write.
        let (times, now) = (it.times(), it.now);
        let ahead = Ahead { writes: 1, share: 2, work: times.longest + JITTER };
        assert!(it.meter.admits(ahead, ahead.work, times, now));
        assert!(!it.meter.admits(Ahead { writes: 2, ..ahead }, TIMEOUT, times, now));
        assert!(!it.meter.admits(ahead, ahead.work - JITTER, times, now));
        assert!(!it.meter.admits(ahead, TIMEOUT, times, now + times.usual + MAX_LAG + JITTER));
        it.meter.on_timeout(TIMEOUT, Duration::ZERO, now);
        assert!(it.meter.admits(ahead, ahead.work, times, now), "an overload takes no share away");
        assert!(!it.meter.admits(ahead, ahead.work - JITTER, times, now));
    });
}

#[test]
fn under_overload_a_share_needs_a_margin_behind_a_long_backlog() {
    let (mut meter, times) = (Meter::default(), times(JITTER));
    let ahead = Ahead { writes: 1, share: 2, work: 4 * MAX_LAG };
    assert!(meter.admits(ahead, ahead.work, times, Duration::ZERO));
    meter.on_timeout(TIMEOUT, Duration::ZERO, Duration::ZERO);
    assert!(!meter.admits(ahead, ahead.work + MAX_LAG, times, Duration::ZERO));
    assert!(meter.admits(ahead, 2 * ahead.work, times, Duration::ZERO));
}

#[test]
fn writes_are_shed_only_after_one_has_run_out_of_time() {
    let (mut meter, second) = (Meter::default(), Duration::from_secs(1));
    assert!(!meter.sheds(9 * second, second));
    meter.on_timeout(2 * second, Duration::ZERO, TIMEOUT);
    assert!(meter.sheds(second, second) && !meter.sheds(7 * second, 3 * second), "a patient caller waits on");
    meter.on_timeout(TIMEOUT, Duration::ZERO, TIMEOUT);
    assert!(meter.sheds(3 * second, 7 * second) && !meter.sheds(2 * second, 8 * second));
    meter.advance(true, times(Duration::ZERO), TIMEOUT + second);
    assert!(!meter.sheds(9 * second, second));
}

/// Returns the seconds in which a full queue is probed. Each probe fails at once, unless `is_pool`.
fn probes(stall: std::ops::Range<u64>, is_pool: bool) -> Vec<u64> {
    let (mut meter, second) = (Meter { is_full: true, ..Meter::default() }, Duration::from_secs(1));
    meter.on_timeout(second, Duration::ZERO, Duration::ZERO);
    let is_probed = |at: &u64| {
        let now = Duration::from_secs(*at);
        if !stall.contains(at) {
            meter.on_finished(1, 64 << 10, Duration::ZERO, meter.start(now - second / 10), now);
        }
        meter.advance(false, times(Duration::ZERO), now);
        // Another meter, whose probe hasn't begun, sheds a write early.
        meter.on_timeout(second / 4, second * 3 / 4, now);
        let is_probed = !meter.sheds(second / 2, second / 2);
        if !(is_pool && is_probed) {
            assert!(meter.sheds(second * 9 / 10, second / 10), "even a probe keeps a margin");
            meter.on_timeout(second, Duration::ZERO, now);
        }
        is_probed
    };
    (1..400).filter(is_probed).collect()
}

#[test]
fn an_overload_is_probed_soon_after_a_stall_and_ever_more_rarely_if_it_lasts() {
    assert_eq!(probes(0..0, false), [33, 162, 291]);
    assert_eq!(probes(1..6, false), [8, 137, 266, 395]);
    assert_eq!(probes(200..206, false), [33, 162, 208, 337]);
    assert_eq!(probes(1..6, true), Vec::from_iter(8..400));
}

#[test]
fn a_stall_also_explains_an_overload_that_begins_after_it() {
    let (mut meter, second) = (Meter { is_full: true, ..Meter::default() }, Duration::from_secs(1));
    meter.advance(false, times(Duration::ZERO), 6 * second);
    meter.on_timeout(TIMEOUT, Duration::ZERO, 9 * second);
    let sheds = [29, 30].map(|at| {
        meter.on_finished(1, 64 << 10, Duration::ZERO, meter.start(at * second), at * second);
        meter.advance(false, times(Duration::ZERO), at * second);
        meter.sheds(5 * second, 5 * second)
    });
    assert_eq!(sheds, [true, false]);
}

#[test]
fn a_slow_burst_is_remembered_if_its_bytes_or_the_machine_can_explain_it() {
    let (second, none) = (Duration::from_secs(1), Duration::ZERO);
    let times = Times { longest: second, ..Times::default() };
    for (bursts, writes, bytes, work, is_remembered) in [
        (1, 5, 500, none, false),
        (1, 50, 5_000, second / 100, false),
        (1, 5, 64 << 10, none, true),
        (8, 5, 5_000, none, true),
        (1, 5, 500, second / 4, true),
        (1, 1, 500, second / 4, false),
    ] {
        let mut meter = Meter::default();
        for at in 0..bursts {
            meter.on_finished(writes, bytes, work, meter.start(at * second), (at + 1) * second);
        }
        meter.advance(true, times, bursts * second);
        assert_eq!(meter.latency == second, is_remembered, "{bursts} × {writes}, {bytes} bytes, {work:?}");
    }
}

#[test]
fn a_second_slow_write_needs_a_margin_under_overload() {
    let (mut meter, second) = (Meter::default(), Duration::from_secs(1));
    meter.on_finished(1, 64 << 10, Duration::ZERO, meter.start(Duration::ZERO), second);
    let limits =
        |meter: &Meter| [1, 3, 5].map(|left| meter.limit(left * second, times(Duration::ZERO), second));
    assert_eq!(limits(&meter), [1, 2, 2]);
    meter.on_timeout(TIMEOUT, Duration::ZERO, second);
    assert_eq!(limits(&meter), [1, 1, 2]);
}
