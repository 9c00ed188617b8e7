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
    /// The start and the end of each write, and whether it began alone.
    writes: Vec<(Checkpoint, Duration, bool)>,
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

    /// Offers this multiple of the capacity. Returns the most writes that have waited at once.
    fn offer(&mut self, factor: f64, time: Duration) -> usize {
        let (end, mut due, mut most) = (self.now + time, 0.0, 0);
        while self.now < end {
            while let Some(&(start, _, is_alone)) = self.writes.get(self.ended).filter(|it| it.1 <= self.now)
            {
                self.meter.on_finished(1, start, is_alone, self.now);
                self.ended += 1;
            }
            self.meter.advance(self.ended == self.writes.len(), self.now);
            due += factor / 2.0;
            self.waiting += due as usize;
            due %= 1.0;
            let limit = self.meter.limit(TIMEOUT, self.meter.base(), max_time(self.meter.base()), self.now);
            while self.waiting > 0 && self.writes.len() - self.ended < limit {
                let is_alone = self.ended == self.writes.len();
                self.busy_until = self.busy_until.max(self.now) + self.cost;
                self.writes.push((self.meter.start(self.now), self.busy_until + self.delay, is_alone));
                self.waiting -= 1;
            }
            self.meter.is_full = self.waiting > 0;
            most = most.max(self.waiting);
            self.now += self.cost / 2;
        }
        most
    }
}

fn for_any(test: impl Fn(Bottleneck, &mut fastrand::Rng)) {
    for seed in 0..cases::of(60) {
        let mut rng = fastrand::Rng::with_seed(seed);
        test(Bottleneck::draw(&mut rng), &mut rng);
    }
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
        let (writes, most) = (&it.writes[first..], max_time(it.meter.base()) * 3 / 2);
        assert!(it.cost * writes.len() as u32 >= 2 * TIMEOUT * 9 / 10, "{:?}", it.meter);
        assert!(writes.iter().all(|(start, end, _)| *end - start.at <= most), "{:?}", it.meter);
    });
}

#[test]
fn neither_a_stall_nor_a_longer_delay_leaves_a_trace() {
    for_any(|mut it, rng| {
        it.offer(0.5, TIMEOUT);
        it.busy_until += Duration::from_millis(rng.u64(..10_000));
        it.delay += Duration::from_millis(rng.u64(..3_000)) * u32::from(rng.bool());
        it.offer(0.5, 15 * TIMEOUT);
        assert_eq!(it.offer(0.5, TIMEOUT), 0, "{:?} {:?} {:?}", it.cost, it.delay, it.meter.base());
    });
}

#[test]
fn an_idle_meter_admits_a_write_whatever_it_has_measured() {
    for_any(|_, rng| {
        let (mut meter, mut now) = (Meter::default(), Duration::ZERO);
        let mut starts = Vec::new();
        for _ in 0..20 {
            starts.push(meter.start(now));
            now += Duration::from_micros(rng.u64(..1 << 30) >> rng.u8(..32));
            meter.is_full = rng.bool();
            match rng.u8(..3) {
                0 => meter.on_timeout(now.mul_f64(rng.f64()), now),
                1 => {
                    let start = starts.remove(rng.usize(..starts.len()));
                    meter.on_finished(rng.usize(1..10_000), start, rng.bool(), now);
                }
                _ => {}
            }
        }
        meter.advance(true, now);
        for left in [Duration::ZERO, TIMEOUT, Duration::MAX] {
            assert!(meter.limit(left, meter.base(), max_time(meter.base()), now) > 0);
        }
    });
}

#[test]
fn a_share_is_granted_only_to_a_node_that_keeps_up_and_has_the_time() {
    for_any(|mut it, rng| {
        let base = it.meter.base();
        it.offer(rng.f64(), TIMEOUT);
        assert!(it.meter.grants_share(TIMEOUT, max_time(base), it.now));
        assert!(!it.meter.grants_share(TIMEOUT, max_time(base), it.now + TIMEOUT / 2 + max_time(base)));
        assert!(!it.meter.grants_share(base, max_time(base), it.now + 2 * base));
        assert!(it.meter.grants_share(max_time(base), max_time(base), it.now));
        it.meter.on_timeout(TIMEOUT, it.now);
        assert!(it.meter.grants_share(TIMEOUT, max_time(base), it.now));
        assert!(!it.meter.grants_share(max_time(base), max_time(base), it.now));
    });
}

#[test]
fn writes_are_shed_only_after_one_has_run_out_of_time() {
    let (mut meter, second) = (Meter::default(), Duration::from_secs(1));
    assert!(!meter.sheds(9 * second, second));
    meter.on_timeout(2 * second, TIMEOUT);
    assert!(meter.sheds(second, second) && !meter.sheds(7 * second, 3 * second), "a patient caller waits on");
    meter.on_timeout(TIMEOUT, TIMEOUT);
    assert!(meter.sheds(3 * second, 7 * second) && !meter.sheds(2 * second, 8 * second));
    meter.advance(true, TIMEOUT + second);
    assert!(!meter.sheds(9 * second, second));
}
