//! `quorate alarm`: lists and disarms etcd's alarms.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::values::gateway_number;
use crate::cli::common::{ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, Report, bail, code, table};
use crate::client::{self, RestRequest};

const METHOD: &str = "maintenance/alarm";

#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "Examples:\n  quorate alarm\n  quorate alarm disarm")]
pub(crate) struct AlarmCmd {
    #[command(subcommand)]
    action: Option<AlarmAction>,
    #[command(flatten)]
    args: ClientArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum AlarmAction {
    /// List the alarms, as `quorate alarm` does
    #[command(after_help = "Examples:\n  quorate alarm list -o json")]
    List(ClientArgs),
    /// Disarm the alarms that were raised manually; any other alarm ends with its cause
    #[command(after_help = "Examples:
  quorate alarm disarm

Exit codes:
  21  an alarm remains, because the quota is reached or a disk is full")]
    Disarm(ClientArgs),
}

struct RaisedAlarm {
    kind: String,
    /// The member's id in etcd's API.
    member_id: u64,
    /// `None` if no member has that id.
    member: Option<String>,
}

impl AlarmCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        match self.action.unwrap_or(AlarmAction::List(self.args)) {
            AlarmAction::List(args) => list(&args, console).await,
            AlarmAction::Disarm(args) => disarm(&args, console).await,
        }
    }
}

async fn list(args: &ClientArgs, console: &mut Console) -> CmdResult<()> {
    let alarms = raised(&mut args.cluster()).await?;
    let rows: Vec<_> = alarms.iter().map(|alarm| [alarm.kind.clone(), alarm.member_text()]).collect();
    let text = if alarms.is_empty() { "there are no alarms".to_owned() } else { table(&["ALARM", "MEMBER"], &rows) };
    console.write(render(&alarms, text, args.output))
}

async fn disarm(args: &ClientArgs, console: &mut Console) -> CmdResult<()> {
    let mut cluster = args.cluster();
    let mut disarmed = Vec::new();
    for alarm in raised(&mut cluster).await? {
        let body = json!({ "action": "DEACTIVATE", "memberID": alarm.member_id.to_string(), "alarm": alarm.kind });
        let response: Value = cluster.fetch_once(&RestRequest::gateway(METHOD, &body), client::TIMEOUT).await?;
        disarmed.extend(items(&response["alarms"]).next().map(|_| alarm));
    }
    let remaining = raised(&mut cluster).await?;
    let line = |alarm: &RaisedAlarm| format!("disarmed {} of {}\n", alarm.kind, alarm.member_text());
    let text = if disarmed.is_empty() && remaining.is_empty() {
        "there are no alarms".to_owned()
    } else {
        disarmed.iter().map(line).collect()
    };
    console.write(render(&disarmed, text, args.output))?;
    if let Some(RaisedAlarm { kind, .. }) = remaining.first() {
        bail!(code::CONFLICT, "the alarm {kind} lasts as long as its cause; `quorate status` shows it, and what to do");
    }
    Ok(())
}

async fn raised(cluster: &mut ClusterClient) -> CmdResult<Vec<RaisedAlarm>> {
    let read = |method| RestRequest::gateway(method, &json!({})).read_only();
    let alarms: Value = cluster.fetch(&read(METHOD)).await?;
    let members: Value = cluster.fetch(&read("cluster/member/list")).await?;
    let alarm = |alarm: &Value| {
        let member_id = gateway_number(&alarm["memberID"]);
        let member = items(&members["members"]).find(|member| gateway_number(&member["ID"]) == member_id);
        let member = member.and_then(|member| member["name"].as_str()).map(str::to_owned);
        RaisedAlarm { kind: alarm["alarm"].as_str().unwrap_or_default().to_owned(), member_id, member }
    };
    Ok(items(&alarms["alarms"]).map(alarm).collect())
}

/// The gateway omits an empty list.
fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn render(alarms: &[RaisedAlarm], text: String, format: OutputFormat) -> String {
    let json =
        |it: &RaisedAlarm| json!({ "alarm": it.kind, "member": it.member, "member_id": format!("{:x}", it.member_id) });
    let raw = alarms.iter().map(|alarm| format!("{}\t{}\n", alarm.kind, alarm.member_text())).collect();
    Report { text, json: json!({ "alarms": Vec::from_iter(alarms.iter().map(json)) }), raw }.render(format)
}

impl RaisedAlarm {
    fn member_text(&self) -> String {
        self.member.clone().unwrap_or_else(|| format!("{:x}", self.member_id))
    }
}
