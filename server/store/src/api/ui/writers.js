// Which user and client made a change. The nodes remember this only for recent revisions.

import { get } from './api.js';
import { h } from './dom.js';
import { time } from './format.js';
import { isRoot } from './session.js';

/** Maps revisions to the writers of `/cluster/writers`. Unknown writers are omitted. */
export async function writers(revisions) {
  if (!revisions.length || !isRoot()) return new Map();
  const query = { revisions: revisions.join(','), consistency: 'stale' };
  const { writers } = await get('cluster/writers', query).catch(() => ({ writers: [] }));
  return new Map(writers.map(writer => [writer.revision, writer]));
}

/** Such as "12:00:03 by alice from 10.0.0.7:51234 (curl/8.5.0) through n2". */
export function byline({ time: at, user, client, agent, node, revoked }) {
  return [
    `${time(at)} by `, user && [h('strong', user), ' from '], client || 'an unknown client',
    agent ? ` (${agentName(agent)})` : '', ` through ${node}`, revoked && `, which revoked the lease ${revoked}`,
  ];
}

/** Shortens a `User-Agent`. */
export const agentName = agent => (agent.startsWith('Mozilla/') ? 'a browser' : agent);
