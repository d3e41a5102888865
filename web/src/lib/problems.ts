// Decides what is wrong, and what an operator should do about it.
import type { Cluster, ClusterNode } from '../api/cluster';
import type { Lake, LakeQueue } from '../api/lake';
import type { Queue } from '../api/queues';
import { count, duration, groupName, plural } from './format';
import { groupsOf, isLagging, type GroupOnQueue } from './queues';
import { href } from './route.svelte';

export interface Problem {
  tone: 'bad' | 'warn';
  title: string;
  advice: string;
  link: string;
}

/** Percentage points below the watermark at which a disk is reported. */
const DISK_MARGIN_PCT = 5;
const FOLLOWER_LAG_ENTRIES_MAX = 1000;

const bad = (title: string, advice: string, link: string): Problem => ({ tone: 'bad', title, advice, link });
const warn = (title: string, advice: string, link: string): Problem => ({
  tone: 'warn',
  title,
  advice,
  link,
});

/** Makes its texts when they are read. There can be thousands of warnings, of which a page shows a few. */
class LazyWarning implements Problem {
  readonly tone = 'warn';
  constructor(private readonly describe: () => Problem) {}
  get title() {
    return this.describe().title;
  }
  get advice() {
    return this.describe().advice;
  }
  get link() {
    return this.describe().link;
  }
}

export function diskTone(disk: { usedPct: number; highPct: number; full: boolean }) {
  if (disk.full) return 'bad';
  return disk.usedPct > disk.highPct - DISK_MARGIN_PCT ? 'warn' : 'accent';
}

function* nodeProblems(node: ClusterNode): Generator<Problem> {
  const name = `Node ${node.nodeId}`;
  const link = href('cluster');
  if (!node.reachable) {
    yield bad(`${name} is unreachable`, `Check the process at ${node.httpAddr} and its network.`, link);
    return;
  }
  if (node.error) yield bad(`${name} has a fault: ${node.error}`, 'Read its log for the cause.', link);
  if (node.disk?.full)
    yield bad(`${name} rejects pushes: its disk is full`, 'Add space, or shorten retention.', link);
  else if (node.disk && diskTone(node.disk) === 'warn')
    yield warn(
      `${name} has used ${count(node.disk.usedPct)}% of its disk`,
      `Pushes are rejected from ${node.disk.highPct}%. Add space, or shorten retention.`,
      link,
    );
  if (node.damagedFiles)
    yield bad(
      `${name} has ${plural(node.damagedFiles, 'damaged log file')}`,
      'GET /health on that node lists them. A member of a cluster repairs them itself; otherwise restore a backup.',
      link,
    );
  if ((node.lagEntries ?? 0) > FOLLOWER_LAG_ENTRIES_MAX)
    yield warn(`${name} is ${count(node.lagEntries)} entries behind`, 'Check its disk and network.', link);
  for (const { code, text } of node.warnings ?? [])
    if (code !== 'disk')
      yield warn(`${name}: ${text}`, `See the warning "${code}" in the monitoring guide.`, link);
}

export function clusterProblems(cluster: Cluster): Problem[] {
  const problems = cluster.members.flatMap((node) => [...nodeProblems(node)]);
  if (cluster.leaderId !== null) return problems;
  const advice = 'Writes fail until a majority of the voters run and can reach each other.';
  return [bad('The cluster has no leader', advice, href('cluster')), ...problems];
}

/** An error stays in the status after the sink has recovered, so it counts only until the next window. */
export function currentError({ lastError, lastWindow, healthy }: LakeQueue): string | undefined {
  const recovered =
    healthy && lastWindow && lastError && Date.parse(lastWindow.end) > Date.parse(lastError.at);
  return recovered ? undefined : lastError?.message;
}

function* lakeQueueProblems(queue: LakeQueue): Generator<Problem> {
  const link = href('lake', { queue: queue.name });
  const error = currentError(queue);
  if (queue.healthy === false)
    yield bad(
      `The lake is ${duration(queue.lagSeconds)} behind ${queue.name}`,
      error ?? 'Check that the bucket is reachable and keeps up with the queue.',
      link,
    );
  else if (error) yield warn(`The sink of ${queue.name} reported an error`, error, link);
  if (queue.tableError) yield warn(`The Iceberg table of ${queue.name} has an error`, queue.tableError, link);
  if (queue.recordsLost || queue.lossUnknown)
    yield bad(
      `The lake lacks ${queue.recordsLost ? plural(queue.recordsLost, 'record') : 'records'} of ${queue.name}`,
      'They were removed before they were copied. Set retentionSinkHold on the queue, then run queenctl s3 ack-loss.',
      link,
    );
}

export function lakeProblems(lake: Lake): Problem[] {
  const problems = lake.queues.flatMap((queue) => [...lakeQueueProblems(queue)]);
  if (lake.bucket?.reachable === false) {
    const advice = `Check its endpoint and credentials. ${lake.bucket.error ?? ''}`;
    problems.unshift(bad(`The bucket ${lake.bucket.name} is unreachable`, advice, href('lake')));
  } else if (lake.error) {
    problems.unshift(bad('The sink is not running', lake.error, href('lake')));
  }
  return problems;
}

const describeLag = (group: GroupOnQueue) =>
  warn(
    `${groupName(group.name)} is ${duration(group.lagSeconds)} behind on ${group.queue}`,
    group.processing
      ? 'Add consumers, or make them faster.'
      : 'It holds no lease. Check that its consumers run.',
    href('queues', { queue: group.queue }),
  );

const describeDeadLetters = ({ name, deadLetters }: Queue) =>
  warn(
    `${name} has ${plural(deadLetters, 'dead letter')}`,
    'Fix the cause of the errors, then replay or purge them.',
    href('dead-letters', { queue: name }),
  );

export function queueProblems(queues: Queue[]): Problem[] {
  const lagging = groupsOf(queues)
    .filter(isLagging)
    .sort((a, b) => b.lagSeconds - a.lagSeconds)
    .map((group) => new LazyWarning(() => describeLag(group)));
  const failed = queues
    .filter((queue) => queue.deadLetters > 0)
    .sort((a, b) => b.deadLetters - a.deadLetters)
    .map((queue) => new LazyWarning(() => describeDeadLetters(queue)));
  return [...lagging, ...failed];
}
