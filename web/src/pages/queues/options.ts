// The options that have an effect, as docs/reference/queue-options.md describes them.

export interface Option {
  name: string;
  type: 'number' | 'boolean' | 'text';
  hint: string;
  /** Changing it can delete messages. */
  deletes?: true;
}

export const SECTIONS: Record<string, Option[]> = {
  Delivery: [
    { name: 'leaseTime', type: 'number', hint: 'Seconds that a consumer has to acknowledge' },
    { name: 'delayedProcessing', type: 'number', hint: 'Seconds from a push to its delivery' },
    { name: 'windowBuffer', type: 'number', hint: 'Seconds for which a partition collects messages' },
    { name: 'windowBufferMaxSeconds', type: 'number', hint: 'Longest wait while pushes keep arriving' },
    { name: 'dedupWindowSeconds', type: 'number', hint: 'How long a transaction id is remembered' },
  ],
  Retries: [
    { name: 'retryLimit', type: 'number', hint: 'Redeliveries after failed acks' },
    { name: 'retryDelay', type: 'number', hint: 'Milliseconds before the first redelivery' },
    { name: 'retryMultiplier', type: 'number', hint: 'Factor from one delay to the next; 1 is fixed' },
    { name: 'retryDelayMax', type: 'number', hint: 'Longest delay in milliseconds; 0 is no limit' },
    { name: 'retryJitter', type: 'number', hint: 'Shortens a delay by up to this share, 0 to 1' },
    { name: 'maxDeliveries', type: 'number', hint: 'Expired leases before dead-lettering; 0 is off' },
    { name: 'deadLetterQueue', type: 'boolean', hint: 'Keeps messages that exceed retryLimit' },
    { name: 'dlqAfterMaxRetries', type: 'boolean', hint: 'The same; either one is enough' },
  ],
  Retention: [
    { name: 'retentionEnabled', type: 'boolean', hint: 'Enables the next two options', deletes: true },
    {
      name: 'retentionSeconds',
      type: 'number',
      hint: 'Removes any message of this age; 0 is off',
      deletes: true,
    },
    {
      name: 'completedRetentionSeconds',
      type: 'number',
      hint: 'Removes consumed messages; 0 is off',
      deletes: true,
    },
    {
      name: 'maxWaitTimeSeconds',
      type: 'number',
      hint: 'Removes messages despite any hold; 0 is off',
      deletes: true,
    },
    {
      name: 'retentionMessages',
      type: 'number',
      hint: 'Newest messages that each partition keeps; 0 is all',
      deletes: true,
    },
    {
      name: 'retentionBytes',
      type: 'number',
      hint: 'Newest bytes that each partition keeps; 0 is all',
      deletes: true,
    },
    { name: 'retentionSinkHold', type: 'text', hint: 'The sink that retention waits for', deletes: true },
    {
      name: 'retentionSinkHoldMaxSeconds',
      type: 'number',
      hint: 'Age at which that hold ends',
      deletes: true,
    },
    {
      name: 'readBeyondRetention',
      type: 'boolean',
      hint: 'Reads older messages from the lake; the hold never ends',
      deletes: true,
    },
  ],
  Other: [
    { name: 'namespace', type: 'text', hint: 'A label by which a pop can select queues' },
    { name: 'task', type: 'text', hint: 'A second such label' },
    { name: 'encryptionEnabled', type: 'boolean', hint: 'Encrypts new payloads' },
  ],
};
