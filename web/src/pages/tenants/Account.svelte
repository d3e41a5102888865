<script lang="ts">
  import { getAccount } from '../../api/console';
  import { getLake } from '../../api/lake';
  import { bytes, count } from '../../lib/format';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Stats from '../../ui/Stats.svelte';
  import BucketCard from '../lake/BucketCard.svelte';
  import ApiKeys from './ApiKeys.svelte';
  import Usage from './Usage.svelte';

  const account = poll(getAccount, SLOW_MS);
  const lake = poll(getLake, SLOW_MS);
  const own = $derived(session.rights?.own);
  const limitedByGrants = $derived(own?.restricted && (!own.editRules || own.grants.credential));

  const limit = (value: number | null) => (value === null ? 'Unlimited' : count(value));
  const outOf = (value: number | null, format: (value: number) => string) =>
    value === null ? 'no limit' : `of ${format(value)}`;
</script>

<Loaded from={account}>
  {#snippet children({ status, role, plan, usage, storage, memory, limits, push_block: block })}
    {#if block}
      <Alert>
        Pushes are rejected: the cluster has used its {block === 'storage'
          ? 'storage'
          : 'messages for this month'}.
      </Alert>
    {/if}
    <Stats
      stats={[
        { label: 'Plan', value: plan.code, note: status, tone: status !== 'active' && 'warn' },
        {
          label: `Messages in ${usage.month}`,
          value: count(usage.msgs),
          note: outOf(plan.monthly_msgs_quota, count),
        },
        {
          label: 'Retained',
          value: bytes(storage.retained_bytes),
          note: outOf(storage.max_retained_bytes, bytes),
        },
        { label: 'Memory', value: bytes(memory.used_bytes), note: outOf(memory.limit_bytes, bytes) },
        { label: 'Request limit', value: limit(limits.max_req_per_sec), note: 'per second' },
        { label: 'Message limit', value: limit(limits.max_msgs_per_sec), note: 'per second' },
        { label: 'Queue limit', value: limit(limits.max_queues) },
      ]}
    />
    {#if role === 'admin' && !limitedByGrants}<ApiKeys />{/if}
  {/snippet}
</Loaded>
<div class="columns">
  <Usage />
  <div class="stack">
    <Loaded from={lake}>{#snippet children(loaded)}<BucketCard lake={loaded} />{/snippet}</Loaded>
  </div>
</div>
