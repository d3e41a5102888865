<script lang="ts">
  import { getKeys, LOCKS_NAMESPACE, type Key } from '../../api/state';
  import { time, UNKNOWN } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { route } from '../../lib/route.svelte';
  import Card from '../../ui/Card.svelte';
  import CursorPager from '../../ui/CursorPager.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Search from '../../ui/Search.svelte';
  import Table from '../../ui/Table.svelte';

  const COLUMNS = ['Lock', 'Slot', 'Owner', 'Held since', 'Renewed', 'Expires', 'Fencing token'].map(
    (title) => ({ title }),
  );
  const page = poll(
    (signal) => getKeys(signal, LOCKS_NAMESPACE, route.param('prefix'), route.param('after')),
    FAST_MS,
  );

  // A permit is the key `<lock>#<slot>`. An admin can also write that key, with any value.
  function permitOf({ key, value, updatedAt }: Key) {
    const [name, slot] = key.split('#');
    const { owner, since } = JSON.parse(value) ?? {};
    return {
      name,
      slot,
      owner: typeof owner === 'string' ? owner : UNKNOWN,
      since: typeof since === 'string' && Date.parse(since) ? since : updatedAt,
    };
  }
</script>

<Card title="Held locks" note="A semaphore has one row for each permit." flush>
  {#snippet actions()}<Search param="prefix" label="Name prefix" delayMs={300} />{/snippet}
  <Loaded from={page}>
    {#snippet children({ rows, nextAfter })}
      <Table {rows} columns={COLUMNS} key={(row) => row.key}>
        {#snippet cells(row)}
          {const { name, slot, owner, since } = $derived(permitOf(row))}
          <td>{name}</td>
          <td>{slot}</td>
          <td>{owner}</td>
          <td>{time(since)}</td>
          <td>{time(row.updatedAt)}</td>
          <td>{time(row.expiresAt)}</td>
          <td>{row.version}</td>
        {/snippet}
        {#snippet empty()}<Empty title="No lock is held">
            Clients take locks with <code>POST /api/v1/locks</code>.
          </Empty>{/snippet}
      </Table>
      <CursorPager next={nextAfter} />
    {/snippet}
  </Loaded>
</Card>
