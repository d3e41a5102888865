<script lang="ts">
  import { changePause, getPausedAt, type PauseTarget } from '../../api/pauses';
  import { groupName, time } from '../../lib/format';
  import { FAST_MS, poll } from '../../lib/poll.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Badge from '../../ui/Badge.svelte';

  let target: PauseTarget = $props();

  // Only the pauses of a whole queue can be read. Without them, both changes are offered.
  const readable = $derived(session.may('read', { queue: target.queue }));
  const pausedAt = poll(async (signal) => (readable ? getPausedAt(signal, target) : null), FAST_MS);
  const name = $derived(target.group ? groupName(target.group) : (target.partition ?? target.queue));

  async function run(change: 'pause' | 'resume') {
    await changePause(target, change);
    return `${change === 'pause' ? 'Paused' : 'Resumed'} ${name}.`;
  }
</script>

{#if pausedAt.data}<Badge text="Paused since {time(pausedAt.data)}" tone="warn" />{/if}
{#if session.may('configure', target) && (pausedAt.data || !readable)}
  <Action label="Resume" title="Resume {name}?" kind="solid" run={() => run('resume')}>
    <p>Delivery continues where it stopped, unless another pause applies.</p>
  </Action>
{/if}
{#if session.may('configure', target) && !pausedAt.data}
  <Action label="Pause" title="Pause {name}?" run={() => run('pause')}>
    <p>
      {target.group ? `The group receives nothing from ${target.queue}` : 'No group receives its messages'}
      until you resume it. Pushes and retention continue, and leased messages can still be acknowledged.
    </p>
  </Action>
{/if}
