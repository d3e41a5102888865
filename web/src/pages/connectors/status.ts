import type { Connector, ConnectorStatus, SourceTable } from '../../api/connectors';
import type { Tone } from '../../ui/tone';

const PHASES: Record<ConnectorStatus['phase'], { text: string; tone: Tone }> = {
  connecting: { text: 'Connecting', tone: 'neutral' },
  waiting_for_slot: { text: 'Waiting for its slot', tone: 'warn' },
  snapshot: { text: 'Copying', tone: 'accent' },
  streaming: { text: 'Streaming', tone: 'good' },
  running: { text: 'Running', tone: 'good' },
  disabled: { text: 'Disabled', tone: 'warn' },
  error: { text: 'Error', tone: 'bad' },
};

export const phaseOf = ({ deleting, status }: Connector): { text: string; tone: Tone } =>
  deleting ? { text: 'Being deleted', tone: 'warn' } : PHASES[status.phase];

/** After a restore, no connector runs until it is stored again. */
export const isRestored = ({ status }: Connector) => status.error?.code === 'restored';

export const isEnabled = (connector: Connector) => connector.enabled && !isRestored(connector);

export const queuesOf = ({ queue, outbox }: SourceTable) => [
  ...new Set([queue, ...((typeof outbox === 'object' && outbox.queues) || [])]),
];

/** The database or the endpoint. */
export const peerOf = ({ connection, endpoint }: Connector) =>
  connection ? `${connection.database} at ${connection.host}:${connection.port}` : endpoint?.url;

export const filterOf = ({ sink }: Connector) =>
  sink?.where?.map(({ field, op, value }) => `${field} ${op} ${JSON.stringify(value) ?? ''}`).join(' and ');
