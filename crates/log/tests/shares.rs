//! How the streams of a log are divided among shares.

use handfast_core::share::{BLOCKS, Blocks, Map, Share, Step, slot};

/// A number below `end`.
fn next(seed: &mut u64, end: usize) -> usize {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    usize::try_from(*seed >> 33).unwrap() % end
}

#[test]
fn a_slot_is_the_low_half_of_the_crc() {
    let mut seed = 1;
    for length in 0..300 {
        let letter = |_| ['a', 'Z', '7', '/', 'é', '語', '\0'][next(&mut seed, 7)];
        let name: String = (0..length).map(letter).collect();
        assert_eq!(u32::from(slot(&name)), crc32fast::hash(name.as_bytes()) & 0xffff, "{name:?}");
    }
}

/// Up to 12 shares. The first stays; some others leave, or are new. Some blocks are free.
fn any_map(seed: &mut u64) -> Map {
    let (count, with_blocks) = (1 + next(seed, 12), 1 + next(seed, 12));
    let holders: Vec<_> = (0..BLOCKS).map(|_| 1 + next(seed, with_blocks)).collect();
    let share = |number: u8| Share {
        number,
        epoch: number.into(),
        blocks: Blocks::ALL
            .iter()
            .filter(|it| holders[usize::from(*it)] == usize::from(number))
            .collect(),
        is_leaving: number > 1 && next(seed, 4) == 0,
    };
    Map { shares: (1..).take(count).map(share).collect(), ..Map::default() }
}

#[test]
fn steps_in_any_order_end_with_even_shares_and_move_no_block_twice() {
    for case in 0..40 {
        let mut seed = case;
        let (mut map, mut moved) = (any_map(&mut seed), Blocks::NONE);
        loop {
            let steps = map.shares.iter().map(|share| map.step(share.number)).enumerate();
            let steps: Vec<_> = steps.filter(|(_, step)| *step != Step::Stay).collect();
            let mut free = map.free();
            for (_, step) in &steps {
                if let Step::Take(blocks) = step {
                    assert!(blocks.without(free).is_empty(), "{case}: two take one block");
                    free = free.without(*blocks);
                }
            }
            if steps.is_empty() {
                break;
            }
            let (at, step) = steps[next(&mut seed, steps.len())];
            let own = &mut map.shares[at].blocks;
            match step {
                Step::Take(blocks) => (*own, moved) = (own.with(blocks), moved.with(blocks)),
                Step::Give(blocks) => {
                    assert_eq!(blocks.without(moved), blocks, "{case}: it gives what it took");
                    let piece = blocks.iter().take(1 + next(&mut seed, blocks.len()));
                    *own = own.without(piece.collect());
                }
                Step::Stay => {}
            }
        }
        let staying = map.shares.iter().filter(|share| !share.is_leaving);
        let sizes: Vec<_> = staying.map(|share| share.blocks.len()).collect();
        assert!(map.free().is_empty() && sizes.iter().sum::<usize>() == BLOCKS, "{case}");
        assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1, "{case}");
    }
}
