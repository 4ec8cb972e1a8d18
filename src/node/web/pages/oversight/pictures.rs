//! The geometry of the two pictures of the fleet. They hold numbers, and no text of a user.

use strongroom_values::words::Status;

use crate::web::oversight::fleet::StatusCounts;

/// Class in the style sheet and statuses of each part of the fleet. The first status names the part.
const PARTS: [(&str, &[Status]); 5] = [
    ("fail", &[Status::NonCompliant]),
    ("mute", &[Status::Unknown]),
    ("idle", &[Status::NotEnforced]),
    ("open", &[Status::Exempt, Status::TemporarilyExempt]),
    ("well", &[Status::Compliant]),
];
/// The height of the course, in the units of its picture.
const HEIGHT: u64 = 600;

pub(super) struct FleetPart {
    pub status: Status,
    pub class: &'static str,
    /// The filter that lists its computers.
    pub filter: String,
    /// Its computers twelve weeks ago.
    pub first: u64,
    pub count: u64,
    /// Its line in the course.
    pub points: String,
}

pub(super) struct FleetPictures {
    pub parts: Vec<FleetPart>,
    /// Class, x and y of a box for each percent, in ten rows.
    pub boxes: Vec<(&'static str, usize, usize)>,
    /// The number at the top of the course, which shows the first two parts.
    pub top: u64,
}

impl FleetPictures {
    pub fn of(course: &[StatusCounts]) -> Self {
        let sum = |week: &StatusCounts, statuses: &[Status]| {
            statuses.iter().filter_map(|status| week.machines.get(status)).sum()
        };
        let series =
            PARTS.map(|(.., statuses)| course.iter().map(|week| sum(week, statuses)).collect::<Vec<u64>>());
        let counts = series.each_ref().map(|weeks| weeks.last().copied().unwrap_or(0));
        let top = round_up(series[..2].concat().into_iter().max().unwrap_or(0));
        let point =
            |(week, count): (usize, &u64)| format!("{week},{} ", HEIGHT.saturating_sub(count * HEIGHT / top));
        let parts =
            PARTS.into_iter().zip(&series).zip(counts).map(|(((class, statuses), weeks), count)| FleetPart {
                status: statuses[0],
                class,
                filter: statuses.iter().map(|status| status.as_str()).collect::<Vec<_>>().join(","),
                first: weeks.first().copied().unwrap_or(0),
                count,
                points: weeks.iter().enumerate().map(point).collect(),
            });
        let classes = PARTS
            .into_iter()
            .zip(shares(counts))
            .rev()
            .flat_map(|((class, _), share)| (0..share).map(move |_| class));
        // An empty fleet still has its grid.
        let classes = classes.chain(std::iter::repeat("empty")).take(100);
        let boxes =
            classes.enumerate().map(|(place, class)| (class, place % 10 * 20, place / 10 * 20)).collect();
        Self { parts: parts.collect(), boxes, top }
    }
}

/// Shares of a hundred. One computer in a million still gets a box, at the cost of the largest part.
fn shares<const N: usize>(counts: [u64; N]) -> [u64; N] {
    let total = counts.iter().sum::<u64>().max(1);
    let mut shares = counts.map(|count| ((200 * count + total) / (2 * total)).max(count.min(1)));
    let sum: u64 = shares.iter().sum();
    if let Some(largest) = shares.iter_mut().max().filter(|_| sum > 0) {
        *largest = *largest + 100 - sum;
    }
    shares
}

/// The next number that is round, and whose half is too.
fn round_up(number: u64) -> u64 {
    let number = number.max(1);
    number.next_multiple_of(2 * 10_u64.pow(number.ilog10()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_a_hundred_boxes_and_no_part_disappears() {
        assert_eq!(shares([214, 391, 363, 11_512]), [2, 3, 3, 92]);
        assert_eq!(shares([1, 0, 0, 999_999]), [1, 0, 0, 99]);
        assert_eq!(shares([1, 1, 1, 0]), [33, 33, 34, 0]);
        assert_eq!(shares([0; 4]), [0; 4]);
        assert_eq!([0, 3, 512].map(round_up), [2, 4, 600]);
    }
}
