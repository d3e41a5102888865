<script lang="ts">
  import { getPlacement, setDraining, type PlacedNode, type Replica } from '../../api/cluster';
  import { bytes, count, UNKNOWN } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import Action from '../../ui/Action.svelte';
  import Badge from '../../ui/Badge.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Table from '../../ui/Table.svelte';
  import type { Tone } from '../../ui/tone';

  const COLUMNS = [
    { title: 'Node' },
    { title: 'Zone' },
    { title: 'State' },
    { title: 'Replicas', numeric: true },
    { title: 'Leaders', numeric: true },
    { title: 'Logs', numeric: true },
    { title: 'Room on disk', numeric: true },
    { title: '' },
  ];
  const placement = poll(getPlacement, FAST_MS);

  function badgeOf(
    { node, state, ready, voter, problem }: Replica,
    leader: number | null,
  ): { text: string; tone: Tone } {
    if (state === 'orphaned') return { text: 'set aside', tone: 'bad' };
    if (state === 'joining' && problem) return { text: 'stalled', tone: 'bad' };
    if (state !== 'active') return { text: state, tone: 'warn' };
    if (!ready) return { text: 'not ready', tone: 'bad' };
    if (node === leader) return { text: 'leader', tone: 'accent' };
    return voter ? { text: 'voter', tone: 'good' } : { text: 'standby', tone: 'neutral' };
  }

  async function toggleDrain({ id, draining }: PlacedNode) {
    await setDraining(id, !draining);
    return draining ? `Node ${id} takes replicas again.` : `Node ${id} is draining.`;
  }
</script>

<Loaded from={placement}>
  {#snippet children({ replicas, settled, nodes, groups })}
    <Card title="Placement" note="Each group should have {replicas} voters." flush>
      <Table rows={nodes} columns={COLUMNS} key={(node) => node.id}>
        {#snippet cells(node)}
          <td><strong>Node {node.id}</strong></td>
          <td>{node.zone || UNKNOWN}</td>
          <td>
            <Badge text={node.live ? 'live' : 'unreachable'} tone={node.live ? 'good' : 'bad'} />
            {#if node.standby}<Badge text="standby" />{/if}
            {#if node.draining}<Badge text={node.drained ? 'drained' : 'draining'} tone="warn" />{/if}
          </td>
          <td class="numeric">{count(node.replicas)}</td>
          <td class="numeric">{count(node.leaders)}</td>
          <td class="numeric">{node.live ? bytes(node.diskBytes) : UNKNOWN}</td>
          <td class="numeric">{bytes(node.diskRoomBytes ?? undefined)}</td>
          <td class="numeric">
            {const label = $derived(node.draining ? 'Stop draining' : 'Drain')}
            <Action {label} title="{label} node {node.id}?" run={() => toggleDrain(node)}>
              <p>
                {#if node.draining}Moves that have begun are completed. Replicas may then move back.
                {:else}Its replicas and its vote move to other nodes. Once it is drained, it can be removed
                  from the cluster.{/if}
              </p>
            </Action>
          </td>
        {/snippet}
      </Table>
    </Card>
    <Card title="Raft groups" note={settled ? 'No replica is moving.' : 'Not settled yet.'} flush>
      <Table
        rows={groups}
        columns={[{ title: 'Group' }, ...nodes.map(({ id }) => ({ title: `Node ${id}` }))]}
        key={({ group }) => `${group}/${nodes.map(({ id }) => id)}`}
      >
        {#snippet cells(group)}
          <td title={group.blocked}>
            <strong>Group {group.group}</strong>
            {#if !group.leader}<Badge text="no leader" tone="bad" />{/if}
            {#if group.pinned}<Badge text="pinned" />{/if}
          </td>
          {#each nodes as { id } (id)}
            {const replica = $derived(group.replicas.find(({ node }) => node === id))}
            <td title={replica?.problem}>
              {#if replica}<Badge {...badgeOf(replica, group.leader)} />{/if}
            </td>
          {/each}
        {/snippet}
      </Table>
    </Card>
  {/snippet}
</Loaded>
