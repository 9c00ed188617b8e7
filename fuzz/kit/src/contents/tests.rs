//! Compares the simulated files with plain vectors.

use super::*;

fn read(file: &Contents) -> Vec<u8> {
    file.cache.read(0..file.cache.len())
}

fn crashed(file: &Contents, loss: fn(u64) -> Loss, seed: u64) -> Vec<u8> {
    let mut left = file.clone();
    left.crash(loss(seed), &mut Rng::with_seed(seed));
    read(&left)
}

#[test]
fn each_sector_and_the_length_survive_in_a_version_that_they_have_had() {
    for seed in 0..200 {
        let (mut rng, mut file, mut versions) = (Rng::with_seed(seed), Contents::default(), vec![Vec::new()]);
        for byte in 1..9 {
            let (mut data, offset, count) =
                (versions.last().unwrap().clone(), rng.usize(..9000), rng.usize(1..5000));
            match rng.u8(..5) {
                0 => {
                    file.sync();
                    versions.clear();
                }
                1 => {
                    file.set_len(offset);
                    data.resize(offset, 0);
                }
                _ => {
                    file.write(offset, &vec![byte; count]);
                    data.resize(data.len().max(offset + count), 0);
                    data[offset..][..count].fill(byte);
                }
            }
            assert!(read(&file) == data, "seed {seed}");
            versions.push(data);
        }
        assert!(crashed(&file, |_| Loss::All, seed) == versions[0], "seed {seed}");
        let left = crashed(&file, Loss::Reordered, seed);
        assert!(versions.iter().any(|it| it.len() == left.len()), "seed {seed}");
        versions.iter_mut().for_each(|it| it.resize(left.len(), 0));
        for (at, sector) in left.chunks(512).enumerate() {
            assert!(versions.iter().any(|it| it[at * 512..].starts_with(sector)), "seed {seed}, sector {at}");
        }
    }
}

#[test]
fn a_new_length_is_never_torn() {
    let mut file = Contents::default();
    file.set_len(10_000);
    assert!((0..100).all(|seed| [0, 10_000].contains(&crashed(&file, Loss::random, seed).len())));
}

#[test]
fn a_later_append_can_survive_after_zeros() {
    let mut file = Contents::default();
    file.write(0, &[1; 512]);
    file.write(512, &[2; 512]);
    assert!((0..100).any(|seed| crashed(&file, Loss::random, seed) == [[0; 512], [2; 512]].concat()));
}

#[test]
fn data_whose_sync_failed_is_readable_but_durable_only_where_it_is_written_again() {
    let mut file = Contents::default();
    file.write(0, &[1; 1024]);
    file.fail_sync();
    file.write(512, &[1; 1024]);
    file.sync();
    assert_eq!(crashed(&file, |_| Loss::Nothing, 0), [1; 1536]);
    assert_eq!(crashed(&file, |_| Loss::All, 0), [[0; 512], [1; 512], [1; 512]].concat());
}
