// The Cluster view: the health verdict, the members, and whether each is safe to stop.

import { download, url } from './api.js';
import { badge, card, h, show, table } from './dom.js';
import { bytes, count, millis, plural, seconds, time } from './format.js';
import { VERDICTS, consistency, onHealth, pageOf } from './health.js';
import { isRoot } from './session.js';

const ROLE_TONES = { leader: 'info', candidate: 'warn', unreachable: 'bad' };

export function cluster(main, signal) {
  onHealth(signal, health => {
    show(main,
      verdict(health),
      h('dl.figures',
        figure('Leader', health.leader ?? 'none', `term ${count(health.term)}`),
        figure('Can lose', plural(health.tolerates, 'node'), `of ${plural(health.members.filter(member => member.voter).length, 'voter')}`),
        figure('Revision', count(health.revision), `as ${health.node} has it`),
        quota(health.quota)),
      card('Members', members(health)),
      health.archive && archive(health.archive),
      h('div.columns', backup(health), card('Can I upgrade now?', h('p', safety(health.upgrade, 'Yes', 'No')))),
      health.members.some(member => member.scrub) && card('Scrubber', scrubbers(health.members)),
      health.certificates.length > 0 && card('Certificates', certificates(health.certificates)));
  });
}

/** The node puts commands between backticks. A flag outside of them must not wrap at its hyphens either. */
const withCommands = text => text.split(/(`[^`]*`|--[a-z-]+)/)
  .map((part, index) => (index % 2 ? h(part[0] === '-' ? 'code.flag' : 'code', part.replaceAll('`', '')) : part));

function verdict({ verdict, reason, next_step, findings }) {
  const { tone, word } = VERDICTS[verdict];
  const other = finding => h(`li.${finding.verdict === 'healthy' ? 'none' : VERDICTS[finding.verdict].tone}`,
    h('span.dot'), withCommands(finding.reason), ' ', h('span.muted', withCommands(finding.next_step)));
  const others = findings.filter(finding => finding.reason !== reason);
  return h(`section.verdict.${tone}`, { id: 'verdict' }, h('h1', word), h('p', withCommands(reason)),
    next_step && h('p', h('strong', 'Next step: '), withCommands(next_step)),
    others.length > 0 && h('ul', others.map(other)));
}

const figure = (name, value, below) => h('div.card', h('dt', name), h('dd.large', value), h('dd.muted', below));

function quota({ used_bytes, quota_bytes }) {
  if (!quota_bytes) return figure('Quota', 'none', used_bytes == null ? 'only the disks set a limit' : `${bytes(used_bytes)} used`);
  return figure('Quota', bytes(quota_bytes), [`${bytes(used_bytes)} used`, gauge(used_bytes ?? 0, quota_bytes, 'Used of the quota')]);
}

/** Has no warning colour: the verdict reports high usage. */
const gauge = (used, total, name) => h('progress', { value: used, max: total, role: 'meter', title: name });

const safety = ({ safe, text }, yes = 'Safe', no = 'Not safe') => [badge(safe ? 'good' : 'bad', safe ? yes : no), ' ', withCommands(text)];

function members(health) {
  const rows = health.members.map(member => ({
    id: member.id,
    cells: [
      name(member, health.node),
      [badge(ROLE_TONES[member.role] ?? 'none', member.role), !member.voter && h('small', 'has no vote')],
      member.lag_entries == null ? '–' : `${count(member.lag_entries)} ${member.lag_entries === 1 ? 'entry' : 'entries'}`,
      member.in_memory ? 'in memory' : disk(member.disk),
      latencies(member),
      safety(member.if_stopped),
      safety(member.if_lost),
    ],
  }));
  return h('div', { id: 'members' }, table(['Node', 'Role', 'Behind by', 'Disk', 'Latency', 'If I stop it', 'If its disk is lost'], rows, 'This node is not a member yet.'));
}

function name(member, own) {
  const page = member.name !== own && pageOf(member);
  return [
    page ? h('a.strong', { href: page, title: `The page of ${member.name} (${member.id})` }, member.name) : h('strong', { title: member.id }, member.name),
    member.name === own && h('span.muted', ' this node'),
    h('small', member.version?.replace(/^(?=\d)/, 'version ')),
  ];
}

function disk(disk) {
  if (!disk) return '–';
  const { free_bytes, total_bytes, data_bytes, full } = disk;
  return [
    full && [badge('bad', 'full'), ' '],
    `${bytes(free_bytes)} free`,
    total_bytes > 0 && gauge(total_bytes - free_bytes, total_bytes, `Used of ${bytes(total_bytes)}`),
    h('small', `${bytes(data_bytes)} of data`),
  ];
}

/** A sync in flight that has waited longer than the last ones is the better estimate. */
function latencies({ sync, round_trips_us }) {
  const links = Object.entries(round_trips_us ?? {}).map(([to, us]) => h('small', `${millis(us / 1000)} to ${to}`));
  if (!sync && !links.length) return '–';
  return [
    sync?.stalled && [badge('bad', 'stalled'), ' '],
    sync && `${millis(Math.max(sync.latency_us, sync.waiting_us) / 1000)} per sync`,
    links,
  ];
}

function scrubbers(all) {
  const rows = all.filter(member => member.scrub).map(({ id, name, scrub }) => ({
    id: `scrub-${id}`,
    cells: [
      name,
      scrubPass(scrub),
      scrub.last_pass_age_seconds == null ? 'none since the start' : `${seconds(scrub.last_pass_age_seconds)} ago`,
      `${plural(scrub.values_repaired, 'value')}, ${plural(scrub.log_repairs, 'WAL segment')}`,
      corruption(scrub),
    ],
  }));
  return h('div', { id: 'scrubber' }, table(['Node', 'Current pass', 'Last pass', 'Repaired', 'Not repaired'], rows));
}

function scrubPass({ pass_bytes, total_bytes, periodic }) {
  if (pass_bytes == null) return periodic ? 'idle' : 'disabled';
  return [`${bytes(pass_bytes)} of ${bytes(total_bytes)}`, gauge(pass_bytes, total_bytes, 'Verified')];
}

function corruption({ corrupt_values, log_corrupt, repair_pending }) {
  if (!corrupt_values && !log_corrupt) return repair_pending ? 'awaits a defragmentation' : 'nothing';
  return [corrupt_values > 0 && [badge('bad', plural(corrupt_values, 'value')), ' '], log_corrupt && badge('bad', 'a WAL segment')];
}

/** The verdict reports an imminent expiry. */
function certificates(all) {
  const uses = { client: 'presented to clients', peer: 'presented to peers', 'client-ca': 'client CA', 'peer-ca': 'peer CA' };
  const rows = all.map(({ node, kind, subject, expires, seconds_left }) => ({
    cells: [node, uses[kind] ?? kind, h('span.mono', subject), time(expires), seconds_left ? seconds(seconds_left) : badge('bad', 'expired')],
  }));
  return h('div', { id: 'certificates' }, table(['Node', 'Use', 'Subject', 'Valid until', '#Left'], rows));
}

/** The verdict reports a lag that is too high, and the leader's error. */
function archive({ url, encrypted, lag_seconds, newest_base, error }) {
  const noLag = lag_seconds == null ? 'unknown' : 'none';
  const cells = [
    url == null ? h('span.muted', 'only root can see the URL') : h('span.mono', url),
    encrypted ? badge('good', 'encrypted') : badge('warn', 'not encrypted'),
    [error && [badge('bad', 'failing'), ' '], lag_seconds ? `${seconds(lag_seconds)} old` : noLag],
    newest_base ? `${time(newest_base.time)}, at revision ${count(newest_base.revision)}` : '–',
  ];
  const head = ['Archive', 'Encryption', 'Oldest write not archived', 'Newest base'];
  return card('Continuous backup', h('div', { id: 'archive' }, table(head, [{ cells }])));
}

function backup({ last_backup: last, archive }) {
  const file = `quorate-${new Date().toISOString().slice(0, 16).replace(':', '')}Z.backup`;
  const href = url('cluster/snapshot', { consistency: consistency() });
  const ago = last?.age_seconds == null ? '' : `${seconds(last.age_seconds)} ago, `;
  return card('Backup',
    h('p', { id: 'last-backup' }, last
      ? `The last one was made ${ago}at ${time(last.time)} by ${last.node}. It has revision ${count(last.revision)}.`
      : `No backup is known${archive ? ' besides the archive' : ''}.`),
    isRoot() && consistency() && h('p.muted', 'Without a quorum you get the state of this node. It may lack the newest writes.'),
    isRoot() ? h('a.button', { id: 'backup', href, download: file, onclick: download }, 'Download a backup') : h('p.muted', 'A user with the role root can download one.'));
}
