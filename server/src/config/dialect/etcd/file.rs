//! `--config-file`: the flags as keys in YAML or JSON.

use std::fs::File;
use std::io::{self, Read};

use yaml_rust2::{Yaml, YamlLoader};

use super::flags::EtcdFlag;
use super::values::FlagValues;

/// A larger file was specified by mistake.
const BYTES_MAX: u64 = 1 << 20;

pub(super) fn read(flags: &mut FlagValues, path: &str) -> Result<(), String> {
    let text = File::open(path).and_then(|file| io::read_to_string(file.take(BYTES_MAX + 1)));
    let text = text.map_err(|error| format!("{error}; name a text file that this user may read"))?;
    if text.len() as u64 > BYTES_MAX {
        return Err("this is longer than 1 MiB; name etcd's configuration file".to_owned());
    }
    let documents = YamlLoader::load_from_str(text.trim_start_matches('\u{feff}'));
    let documents = documents.map_err(|error| format!("this is not YAML: {error}"))?;
    documents.first().map_or(Ok(()), |keys| read_section(flags, None, keys))
}

fn read_section(flags: &mut FlagValues, section: Option<&str>, keys: &Yaml) -> Result<(), String> {
    if keys.is_null() {
        return Ok(());
    }
    let no_keys = || format!("{} must have lines of the form key: value", section.unwrap_or("the file"));
    for (key, value) in keys.as_hash().ok_or_else(no_keys)? {
        let key = scalar(key).ok_or_else(no_keys)?.escape_debug().to_string();
        if section.is_none() && SECTIONS.contains(&key.as_str()) {
            read_section(flags, Some(&key), value)?;
            continue;
        }
        let path = section.map_or_else(|| key.clone(), |section| format!("{section}.{key}"));
        let source = format!("{path} in --config-file");
        match (EtcdFlag::named(&flag_name(section, &key)), text(value)) {
            (Some(flag), Some(text)) if flag.is_switch() => flags.set(flag, source, switch(&text)),
            // Go reads a duration in a file as nanoseconds.
            (Some(flag), Some(text)) if flag.name == "watch-progress-notify-interval" && value.as_i64().is_some() => {
                flags.set(flag, source, &format!("{text}ns"));
            }
            (Some(flag), Some(text)) => flags.set(flag, source, &text),
            (Some(_), None) => return Err(format!("{path} must have a value, or a list of values")),
            // Templates list the keys of many releases and leave them empty.
            (None, Some(text)) if text.is_empty() => {}
            (None, _) => flags.unknown.push(source),
        }
    }
    Ok(())
}

const SECTIONS: [&str; 4] =
    ["client-transport-security", "peer-transport-security", "socket-options", "discovery-config"];

fn flag_name(section: Option<&str>, key: &str) -> String {
    let prefix = match (section, key.starts_with("allowed-")) {
        (Some("client-transport-security"), true) => "client-cert-",
        (Some("peer-transport-security"), true) => "peer-cert-",
        (Some("peer-transport-security"), false) => "peer-",
        (Some("socket-options"), _) => "socket-",
        (Some("discovery-config"), _) => "discovery-",
        _ => "",
    };
    format!("{prefix}{key}")
}

/// The value in command-line form.
fn text(value: &Yaml) -> Option<String> {
    match value {
        Yaml::Array(items) => Some(items.iter().map(scalar).collect::<Option<Vec<_>>>()?.join(",")),
        value => scalar(value),
    }
}

fn scalar(value: &Yaml) -> Option<String> {
    match value {
        Yaml::String(text) | Yaml::Real(text) => Some(text.clone()),
        Yaml::Integer(number) => Some(number.to_string()),
        Yaml::Boolean(is_on) => Some(is_on.to_string()),
        Yaml::Null => Some(String::new()),
        _ => None,
    }
}

/// etcd reads YAML 1.1, which has more words for true and false.
fn switch(text: &str) -> &str {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" | "on" => "true",
        "n" | "no" | "off" => "false",
        _ => text,
    }
}
