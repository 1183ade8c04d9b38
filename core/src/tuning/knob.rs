//! One threshold, and the comparisons with it.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::name::TuningName;
use super::run;

/// A threshold. Compare with it through its methods, which record on which side the run was.
#[derive(Clone, Copy, Debug)]
pub struct Knob<T> {
    /// The value in production.
    pub default: T,
    name: TuningName,
    within: TuningName,
    beyond: TuningName,
}

/// What the simulator knows of a knob. The values are numbers as in a plan: see [`KnobValue`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnobSpec {
    /// The name in a plan.
    pub name: &'static str,
    /// The value in production.
    pub default: u64,
    /// The values that a seed may draw instead.
    pub drawn: RangeInclusive<u64>,
    /// The probes for the two sides of the threshold.
    pub probes: [&'static str; 2],
}

impl<T: KnobValue> Knob<T> {
    /// For [`tuning!`](crate::tuning!).
    pub const fn new(name: &'static str, [within, beyond]: [&'static str; 2], default: T) -> Self {
        Self { default, name: TuningName::new(name), within: TuningName::new(within), beyond: TuningName::new(beyond) }
    }

    /// For [`tuning!`](crate::tuning!).
    pub fn spec(&self, drawn: RangeInclusive<T>) -> KnobSpec {
        KnobSpec {
            name: self.name.text,
            default: self.default.to_number(),
            drawn: drawn.start().to_number()..=drawn.end().to_number(),
            probes: [self.within.text, self.beyond.text],
        }
    }

    /// The threshold. This records no probe: report the outcome with [`record`](Self::record).
    #[inline]
    pub fn get(&self) -> T {
        run::drawn_value(&self.name).map_or(self.default, T::from_number)
    }

    /// Records whether the threshold took effect, for example whether a timeout expired. Returns `is_beyond`.
    #[inline]
    pub fn record(&self, is_beyond: bool) -> bool {
        run::hit(if is_beyond { &self.beyond } else { &self.within });
        is_beyond
    }

    /// Whether `value` is at least the threshold.
    #[inline]
    pub fn is_reached_by(&self, value: T) -> bool {
        self.record(value >= self.get())
    }

    /// Whether `value` is greater than the threshold.
    #[inline]
    pub fn is_exceeded_by(&self, value: T) -> bool {
        self.record(value > self.get())
    }

    /// The smaller of `value` and the threshold.
    #[inline]
    pub fn limit(&self, value: T) -> T {
        if self.is_exceeded_by(value) { self.get() } else { value }
    }
}

/// The type of a threshold. A plan has each as a number, and a duration in milliseconds.
pub trait KnobValue: Copy + Ord {
    /// The value of a number in a plan.
    fn from_number(number: u64) -> Self;

    /// The number in a plan.
    fn to_number(self) -> u64;
}

macro_rules! integer_knob_values {
    ($($integer:ty),*) => {$(
        impl KnobValue for $integer {
            fn from_number(number: u64) -> Self {
                Self::try_from(number).unwrap_or(Self::MAX)
            }

            fn to_number(self) -> u64 {
                self as u64
            }
        }
    )*};
}

integer_knob_values!(u32, u64, usize);

impl KnobValue for Duration {
    fn from_number(number: u64) -> Self {
        Self::from_millis(number)
    }

    fn to_number(self) -> u64 {
        self.as_millis() as u64
    }
}

/// Milliseconds, for the declaration of a knob.
pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Seconds, for the declaration of a knob.
pub const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
