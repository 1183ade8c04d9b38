//! The macros that declare knobs and probes.

/// Declares tuning structs, a constant of each, and a function `knobs` that lists their knobs for the simulator.
///
/// A knob has its value in production, and the range from which a seed may draw another. The product must be correct
/// with every combination of such values.
///
/// ```
/// quorate_core::tuning! {
///     /// The queue of requests.
///     const QUEUE: QueueTuning = "queue" {
///         /// A batch has at most this many requests.
///         batch_max: usize = 1_000, drawn 1..=8;
///     }
/// }
///
/// assert_eq!(QUEUE.batch_max.limit(5_000), 1_000);
/// assert_eq!(knobs()[0].probes, ["queue.batch_max: within", "queue.batch_max: beyond"]);
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! tuning {
    ($(
        $(#[$struct_doc:meta])+
        $visibility:vis const $constant:ident: $name:ident = $prefix:literal {$(
            $(#[$field_doc:meta])+
            $field:ident: $value:ty = $default:expr, drawn $range:expr;
        )+}
    )+) => {
        $(
            $(#[$struct_doc])+
            $visibility struct $name {$(
                $(#[$field_doc])+
                $visibility $field: $crate::tuning::Knob<$value>,
            )+}

            $(#[$struct_doc])+
            $visibility const $constant: $name = $name {$(
                $field: $crate::tuning::Knob::new(
                    concat!($prefix, ".", stringify!($field)),
                    [
                        concat!($prefix, ".", stringify!($field), ": within"),
                        concat!($prefix, ".", stringify!($field), ": beyond"),
                    ],
                    $default,
                ),
            )+};
        )+

        /// The knobs of this module.
        pub fn knobs() -> Vec<$crate::tuning::KnobSpec> {
            vec![$($($constant.$field.spec($range),)+)+]
        }
    };
}

/// Marks a rare branch, which a long sweep of the simulator must reach. Its unique name is `area: event`.
///
/// ```
/// # let offset = 0;
/// quorate_core::probe!("snapshot: a transfer resumes");
/// // Production does not evaluate the condition, so it must have no effect.
/// quorate_core::probe!("snapshot: a transfer resumes within a value", offset > 0);
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! probe {
    ($name:literal $(,)?) => {
        $crate::tuning::hit(&const { $crate::tuning::TuningName::new($name) })
    };
    ($name:literal, $condition:expr $(,)?) => {
        if $crate::tuning::IS_SIMULATED && $condition {
            $crate::probe!($name);
        }
    };
}
