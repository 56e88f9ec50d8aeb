//! The Mersenne Twister MT19937, and the distributions of the workloads.
//!
//! Targets apply to certain seeds, so the numbers must never change. Those of `rand` may change with each release.
//! These are the numbers of Python's `random.Random(seed)`, so a model in Python can use the same jobs.

/// Number of words in the state.
const WORDS: usize = 624;

pub(crate) struct Random {
    state: [u32; WORDS],
    next: usize,
}

impl Random {
    pub(crate) fn new(seed: u32) -> Random {
        let spread = |word: u32, factor: u32| (word ^ (word >> 30)).wrapping_mul(factor);
        let mut state = [19_650_218; WORDS];
        for at in 1..WORDS {
            state[at] = spread(state[at - 1], 1_812_433_253).wrapping_add(at as u32);
        }
        for (step, at) in (1..WORDS).cycle().take(2 * WORDS - 1).enumerate() {
            state[at] = match step < WORDS {
                true => (state[at] ^ spread(state[at - 1], 1_664_525)).wrapping_add(seed),
                false => (state[at] ^ spread(state[at - 1], 1_566_083_941)).wrapping_sub(at as u32),
            };
            if at == WORDS - 1 {
                state[0] = state[at];
            }
        }
        state[0] = 1 << 31;
        Random { state, next: 0 }
    }

    fn word(&mut self) -> u32 {
        let at = self.next;
        self.next = (at + 1) % WORDS;
        let joined = (self.state[at] & 0x8000_0000) | (self.state[self.next] & 0x7fff_ffff);
        let mut word =
            self.state[(at + 397) % WORDS] ^ (joined >> 1) ^ ((joined & 1) * 0x9908_b0df);
        self.state[at] = word;
        word ^= word >> 11;
        word ^= (word << 7) & 0x9d2c_5680;
        word ^= (word << 15) & 0xefc6_0000;
        word ^ (word >> 18)
    }

    /// Returns a number from `low` to below `high`.
    pub(crate) fn uniform(&mut self, low: f64, high: f64) -> f64 {
        let bits = (u64::from(self.word() >> 5) << 26) | u64::from(self.word() >> 6);
        low + (high - low) * (bits as f64 / (1_u64 << 53) as f64)
    }

    /// Returns a whole number below `count`.
    pub(crate) fn below(&mut self, count: u32) -> u32 {
        loop {
            let number = self.word() >> count.leading_zeros();
            if number < count {
                return number;
            }
        }
    }

    pub(crate) fn one_of(&mut self, values: &[u32]) -> u32 {
        values[self.below(values.len() as u32) as usize]
    }

    /// Returns the position of a weight, with a probability in proportion to it.
    pub(crate) fn weighted(&mut self, weights: &[u32]) -> usize {
        let drawn = self.uniform(0.0, weights.iter().sum::<u32>().into());
        let sum_up_to = |at: usize| f64::from(weights[..=at].iter().sum::<u32>());
        (0..weights.len() - 1).take_while(|at| sum_up_to(*at) <= drawn).count()
    }

    /// Returns a number from the standard normal distribution, by the ratio of uniforms.
    pub(crate) fn normal(&mut self) -> f64 {
        let width = (8.0 / std::f64::consts::E).sqrt();
        loop {
            let (above, below) = (self.uniform(0.0, 1.0) - 0.5, 1.0 - self.uniform(0.0, 1.0));
            let number = width * above / below;
            if number * number / 4.0 <= -below.ln() {
                return number;
            }
        }
    }
}
