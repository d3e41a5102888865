<script lang="ts" module>
  const PATHS = {
    overview: 'M2 12h5l3-8 4 16 3-8h5',
    queues: 'M4 6h16M4 12h16M4 18h10',
    groups:
      'M9 11a3.5 3.5 0 1 0 0-7 3.5 3.5 0 0 0 0 7M2.5 20a6.5 6 0 0 1 13 0M16 4.5a3.5 3.5 0 0 1 0 6M18 14.5a6 6 0 0 1 3.5 5.5',
    'dead-letters': 'M12 19H3V5h18v7M3 6l9 6 9-6M16 16l5 5M21 16l-5 5',
    lake: 'M4 6a8 3 0 0 0 16 0A8 3 0 0 0 4 6v12a8 3 0 0 0 16 0V6M4 12a8 3 0 0 0 16 0',
    connectors: 'M9 3v5M15 3v5M6 8h12v4a6 6 0 0 1-12 0zM12 18v4',
    cluster: 'M3 4h18v6H3zM3 14h18v6H3zM7 7h.01M7 17h.01',
    state: 'M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4',
    access: 'M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6zM9 12l2 2 4-4',
    tenants: 'M4 21V4h10v17M14 10h6v11M2 21h20M8 8h2M8 12h2M8 16h2',
    api: 'M8 7l-5 5 5 5M16 7l5 5-5 5M13.5 5l-3 14',
    good: 'M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18M8 12l3 3 5-6',
    warn: 'M12 3l10 17H2zM12 10v4M12 17h.01',
    bad: 'M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18M12 7.5v5M12 16h.01',
  };
  export type IconName = keyof typeof PATHS;
</script>

<script lang="ts">
  let { name }: { name: IconName } = $props();
</script>

<svg viewBox="0 0 24 24" aria-hidden="true"><path d={PATHS[name]} /></svg>

<style>
  svg {
    flex: none;
    width: 18px;
    height: 18px;
    fill: none;
    stroke: var(--tone, currentColor);
    stroke-width: 1.8;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
</style>
