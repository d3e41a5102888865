import type { Grant, GrantSource, Resource, ResourceKind } from '../../api/access';

/** The forms leave the finer operations of Kafka's ACLs to queenctl and kafka-acls. */
export const KINDS: Record<ResourceKind, { title: string; ops: string[] }> = {
  queue: { title: 'Queue', ops: ['produce', 'consume', 'read', 'manage'] },
  kv: { title: 'KV namespace', ops: ['read', 'write'] },
  timers: { title: 'Timers of a queue', ops: ['read', 'write'] },
  kafkaGroup: { title: 'Kafka group', ops: ['consume', 'describe', 'delete'] },
  transactionalId: { title: 'Transactional id', ops: ['write', 'describe'] },
  cluster: { title: 'Cluster', ops: ['read', 'manage'] },
  namespace: { title: 'Namespace label', ops: ['manage'] },
  task: { title: 'Task label', ops: ['manage'] },
};

export const SOURCES: Record<GrantSource, string> = {
  credential: 'Key or JWT',
  allow: 'Client token',
  rules: 'Stored rules',
};

export const resourceText = ({ ops: _, ...resource }: Grant) =>
  Object.entries(resource)
    .map((field) => field.join(' '))
    .join(', ');

export const grantText = (grant: Grant) => `${grant.ops.join(', ')} on ${resourceText(grant)}`;

/** Reads a form that contains GrantFields. Empty fields are left out. */
export function readFields(form: FormData) {
  const filled = Object.fromEntries([...form].filter(([, value]) => value));
  return { ...(filled as Resource & { subject: string }), ops: form.getAll('ops') as string[] };
}
