//! The documented fuzz target, on a shop with the mistake that the environment variable `MISTAKE` names.
#![no_main]

use std::collections::{BTreeMap, HashSet};
use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::UNIX_EPOCH;

use raft_driver::simulation::{Rng, simulate_bytes};
use raft_driver::{Bytes, Codec, Index, StateMachine, WriteSnapshot};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    simulate_bytes(data, |_| Ok(Shop::default()), order, Shop::copy).unwrap();
});

fn has(mistake: &str) -> bool {
    static MISTAKE: LazyLock<String> = LazyLock::new(|| std::env::var("MISTAKE").unwrap_or_default());
    *MISTAKE == mistake
}

/// Returns an item and an amount.
fn order(rng: &mut Rng) -> Vec<u8> {
    [&[rng.u8(..16)][..], &rng.u16(..1_000).to_be_bytes()].concat()
}

/// The stock of each item, and the number of orders.
type Books = (BTreeMap<u8, u64>, u64);

#[derive(Default)]
struct Shop {
    books: Arc<Mutex<Books>>,
    /// The sum of the stock, which follows from the books.
    total: u64,
}

impl Shop {
    fn copy(&self) -> Books {
        self.books.lock().unwrap().clone()
    }
}

impl StateMachine for Shop {
    type Output = u64;

    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::new(
        |total| (if has("codec-truncates") { total % 256 } else { *total }).to_string().into(),
        |text| str::from_utf8(text).ok()?.parse().ok(),
    ));

    fn check(&self, command: &Bytes) -> Result<(), String> {
        let is_full = has("check-reads-state") && self.total % 4 == u64::from(command[0]);
        if is_full { Err("the shelf is full".to_owned()) } else { Ok(()) }
    }

    fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
        static ORDERS: AtomicU64 = AtomicU64::new(0);
        let (stock, orders) = &mut *self.books.lock().unwrap();
        let mut amount = u64::from(u16::from_be_bytes([command[1], command[2]]));
        if has("divides-by-zero") {
            amount = 1_000 / amount;
        }
        if has("reads-the-clock") {
            amount += UNIX_EPOCH.elapsed().unwrap().as_micros() as u64 % 2;
        }
        *orders =
            1 + if has("counts-in-a-static") { ORDERS.fetch_add(1, Ordering::Relaxed) } else { *orders };
        *stock.entry(command[0]).or_default() += amount;
        self.total += amount;
        if stock.len() > 12 {
            let any = HashSet::<u8>::from_iter(stock.keys().copied()).into_iter().next();
            let sold = if has("iterates-a-hash-set") { any } else { stock.keys().copied().next() };
            self.total -= sold.and_then(|item| stock.remove(&item)).unwrap_or(0);
        }
        self.total
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let ((mut stock, mut orders), live) = (self.copy(), self.books.clone());
        if has("snapshot-omits-a-field") {
            orders = 0;
        }
        if has("snapshot-narrows-a-number") {
            stock.values_mut().for_each(|amount| *amount %= 2_048);
        }
        if has("snapshot-takes-the-state") {
            live.lock().unwrap().0.clear();
        }
        Box::new(move |to| {
            let books =
                if has("snapshot-shares-the-state") { live.lock().unwrap().clone() } else { (stock, orders) };
            Ok(serde_json::to_writer(to, &books)?)
        })
    }

    fn restore(from: &mut dyn Read) -> io::Result<Shop> {
        let limit = if has("restore-has-a-small-buffer") { 100 } else { u64::MAX };
        let books: Books = serde_json::from_reader(from.take(limit))?;
        let total = if has("restore-forgets-a-cache") { 0 } else { books.0.values().sum() };
        Ok(Shop { books: Arc::new(Mutex::new(books)), total })
    }
}
