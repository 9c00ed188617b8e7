//! Interning: stores each distinct value once and refers to it by a number.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{OnceLock, RwLock};

use super::hasher::Words;

/// Size of the first chunk of an arena. Each chunk is twice as large as the one before, so 24 are enough, and
/// no value ever moves.
const FIRST: u32 = 256;
const CHUNKS: usize = 24;

type Chunk<T> = Box<[OnceLock<T>]>;

/// An append-only list that threads can read while another thread adds to it.
#[derive(Debug)]
struct Arena<T> {
    chunks: [OnceLock<Chunk<T>>; CHUNKS],
}

/// Returns the chunk that holds `id`, and the position in it.
fn place(id: u32) -> (usize, usize) {
    let chunk = (id / FIRST + 1).ilog2();
    (chunk as usize, (id - FIRST * ((1 << chunk) - 1)) as usize)
}

impl<T> Arena<T> {
    fn new() -> Arena<T> {
        Arena { chunks: [const { OnceLock::new() }; CHUNKS] }
    }

    fn get(&self, id: u32) -> Option<&T> {
        let (chunk, at) = place(id);
        self.chunks[chunk].get()?[at].get()
    }

    fn set(&self, id: u32, value: T) {
        let (chunk, at) = place(id);
        let size = (FIRST as usize) << chunk;
        let chunk = self.chunks[chunk].get_or_init(|| (0..size).map(|_| OnceLock::new()).collect());
        assert!(chunk[at].set(value).is_ok(), "each number is used once");
    }
}

/// Gives each distinct value a number. Values are equal if their keys are.
#[derive(Debug)]
pub struct Interner<K, T> {
    ids: RwLock<HashMap<K, u32, Words>>,
    values: Arena<T>,
}

impl<K: Clone + Hash + Eq, T> Interner<K, T> {
    pub fn new() -> Interner<K, T> {
        Interner { ids: RwLock::new(HashMap::default()), values: Arena::new() }
    }

    /// Returns the number of the value with this key. Calls `make` to create the value if the key is new.
    pub fn intern(&self, key: &K, make: impl FnOnce() -> T) -> u32 {
        const POISONED: &str = "no thread panics while it holds the lock";
        if let Some(id) = self.ids.read().expect(POISONED).get(key) {
            return *id;
        }
        let mut ids = self.ids.write().expect(POISONED);
        let next = u32::try_from(ids.len()).expect("fewer than 2^32 values");
        *ids.entry(key.clone()).or_insert_with(|| {
            self.values.set(next, make());
            next
        })
    }

    /// Returns the value with this number.
    pub fn get(&self, id: u32) -> &T {
        self.values.get(id).expect("the number came from `intern`")
    }

    pub fn len(&self) -> usize {
        self.ids.read().map_or(0, |ids| ids.len())
    }
}
