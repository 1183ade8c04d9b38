// Which client made a change. The nodes remember this only for recent revisions.

import { get } from './api.js';
import { time } from './format.js';
import { isRoot } from './session.js';

/** Maps revisions to texts such as "12:00:03 by 10.0.0.7 (curl/8.5.0) through n2". Unknown writers are omitted. */
export async function writers(revisions) {
  if (!revisions.length || !isRoot()) return new Map();
  const { writers } = await get('cluster/writers', { revisions: revisions.join(','), consistency: 'stale' }).catch(() => ({ writers: [] }));
  return new Map(writers.map(writer => [writer.revision, describe(writer)]));
}

function describe(writer) {
  const cause = writer.revoked ? `, which revoked the lease ${writer.revoked}` : '';
  return `${time(writer.time)} by ${writer.client || 'an unknown client'}${writer.agent ? ` (${agentName(writer.agent)})` : ''} through ${writer.node}${cause}`;
}

/** Shortens a `User-Agent`. */
export const agentName = agent => (agent.startsWith('Mozilla/') ? 'a browser' : agent);
