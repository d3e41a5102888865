<script lang="ts" generics="Value extends string | number | boolean">
  interface Props {
    label: string;
    choices: [value: Value, title: string][];
    value: Value;
  }
  let { label, choices, value = $bindable() }: Props = $props();
</script>

<div role="group" aria-label={label}>
  {#each choices as [choice, title] (choice)}
    <button type="button" aria-pressed={choice === value} onclick={() => (value = choice)}>{title}</button>
  {/each}
</div>

<style>
  div {
    display: flex;
    padding: 2px;
    border-radius: var(--radius);
    background: var(--raised);
  }

  button {
    flex: 1;
    min-height: 24px;
    padding: 0 8px;
    border-color: transparent;
    background: none;
    color: var(--muted);
    font-size: 0.8125rem;
  }

  button[aria-pressed='true'],
  button[aria-pressed='true']:hover:enabled {
    border-color: var(--line);
    background: var(--surface);
    color: var(--text);
  }
</style>
