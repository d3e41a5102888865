<script lang="ts">
  import { deleteKey, getKeys, type Key } from '../../api/state';
  import { excerpt, time } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { route } from '../../lib/route.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import CursorPager from '../../ui/CursorPager.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Json from '../../ui/Json.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table from '../../ui/Table.svelte';

  let { namespace }: { namespace: string } = $props();

  const COLUMNS = [
    { title: 'Key' },
    { title: 'Value' },
    { title: 'Updated' },
    { title: 'Expires' },
    { title: '' },
  ];
  const page = poll(
    (signal) => getKeys(signal, namespace, route.param('prefix'), route.param('after')),
    FAST_MS,
  );
  let opened = $state.raw<Key>();

  const expiry = ({ expiresAt }: Key) => (expiresAt ? time(expiresAt) : 'Never');

  async function remove(key: string) {
    await deleteKey(namespace, key);
    return `Deleted ${key}.`;
  }
</script>

<Loaded from={page}>
  {#snippet children({ rows, nextAfter })}
    <Table {rows} columns={COLUMNS} key={(row) => row.key}>
      {#snippet cells(row)}
        <td><button class="link" onclick={() => (opened = row)}>{row.key}</button></td>
        <td class="wide"><code>{excerpt(row.value)}</code></td>
        <td>{time(row.updatedAt)}</td>
        <td>{expiry(row)}</td>
        <td class="numeric">
          {#if session.may('writeState', { kv: namespace, key: row.key })}
            <Action label="Delete" title="Delete {row.key}?" kind="danger" run={() => remove(row.key)}>
              <p>This deletes the key from the namespace {namespace}. It cannot be undone.</p>
            </Action>
          {/if}
        </td>
      {/snippet}
      {#snippet empty()}<Empty title="No key matches" />{/snippet}
    </Table>
    <CursorPager next={nextAfter} />
  {/snippet}
</Loaded>

{#if opened}
  {const row = $derived(opened)}
  <Dialog title={row.key} drawer onclose={() => (opened = undefined)}>
    <Facts
      facts={{
        Namespace: namespace,
        Version: row.version,
        Updated: time(row.updatedAt),
        Expires: expiry(row),
      }}
    />
    <Json label="Value" json={row.value} />
  </Dialog>
{/if}
