//! Reads the variables of the AWS tools.

/// Looks up an environment variable.
pub(in crate::tokio::bucket) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The value of a variable, without the newline that a value from a file often has. An empty variable is unset.
pub(super) fn variable(environment: Environment<'_>, name: &str) -> Option<String> {
    let value = environment(name)?.trim().to_owned();
    (!value.is_empty()).then_some(value)
}

/// A setting, with its source for error messages.
pub(super) struct SourcedSetting {
    pub(super) source: &'static str,
    pub(super) value: String,
}

/// The first of the variables that is set.
pub(super) fn first_variable(environment: Environment<'_>, names: &[&'static str]) -> Option<SourcedSetting> {
    names.iter().find_map(|source| Some(SourcedSetting { source, value: variable(environment, source)? }))
}
