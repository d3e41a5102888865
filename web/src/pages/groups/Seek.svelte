<script lang="ts">
  import { seekGroup } from '../../api/groups';
  import { groupName } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Field from '../../ui/Field.svelte';

  let { group, queue, kafka }: { group: string; queue: string; kafka: boolean } = $props();

  const EFFECTS = {
    time: 'The group continues with the first message from this time on. It skips or repeats messages to get there.',
    earliest: 'The group receives every retained message again.',
    latest: 'The group skips every message that it has not consumed.',
  };
  let position = $state<keyof typeof EFFECTS>('time');
  let localTime = $state('');

  async function seek() {
    const target = position === 'time' ? { timestamp: new Date(localTime).toISOString() } : { position };
    await seekGroup(group, queue, target);
    return `Moved ${groupName(group)} on ${queue}.`;
  }
</script>

<Action label="Seek" title="Move {groupName(group)} on {queue}" run={seek}>
  <Field label="Position">
    <select bind:value={position}>
      <option value="time">A point in time</option>
      <option value="earliest">The oldest message</option>
      <option value="latest">After the newest message</option>
    </select>
  </Field>
  {#if position === 'time'}
    <Field label="Time" hint="In your time zone">
      <input type="datetime-local" step="1" required bind:value={localTime} />
    </Field>
  {/if}
  <Alert tone="warn">
    {EFFECTS[position]}
    {#if kafka}Stop its Kafka consumers first, or their next commit undoes this.{/if}
  </Alert>
</Action>
