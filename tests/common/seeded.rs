//! A random number generator that a seed makes repeatable.

/// A small xorshift generator. The seed determines its numbers.
pub struct Seeded(u64);

impl Seeded {
    /// Consecutive seeds give unrelated sequences.
    pub fn of(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// A number below `below`.
    pub fn draw(&mut self, below: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % below
    }

    /// One of `some`.
    pub fn one_of<T: Copy>(&mut self, some: &[T]) -> T {
        some[self.draw(some.len() as u64) as usize]
    }
}
