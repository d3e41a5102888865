<script lang="ts">
  import { editRules, getRules, type Grant } from '../../api/access';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import { matches } from '../../lib/queues';
  import { route } from '../../lib/route.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import CursorPager from '../../ui/CursorPager.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Search from '../../ui/Search.svelte';
  import Table from '../../ui/Table.svelte';
  import GrantFields from './GrantFields.svelte';
  import { grantText, readFields, resourceText } from './grants';

  const COLUMNS = ['Subject', 'Operations', 'Resource', ''].map((title) => ({ title }));
  const DEFAULTS = {
    role: 'A subject that never had a rule keeps its role.',
    nothing: 'Without a grant, only admins have access.',
  };
  const after = $derived(route.param('after'));
  const page = poll((signal) => getRules(signal, after), SLOW_MS);
  const rows = $derived(
    (page.data?.subjects ?? [])
      .flatMap(({ subject, grants }) =>
        (grants.length ? grants : [null]).map((grant, i) => ({ subject, grant, i })),
      )
      .filter(({ subject, grant }) => matches(route.param('search'), subject, grant && grantText(grant))),
  );

  const without = (grants: Grant[], grant: Grant) =>
    grants.filter((other) => JSON.stringify(other) !== JSON.stringify(grant));

  async function add(form: FormData) {
    const { subject, ...grant } = readFields(form);
    await editRules(subject, (grants) => [...without(grants, grant), grant]);
    return `Added a rule for ${subject}.`;
  }

  async function remove(subject: string, grant: Grant) {
    await editRules(subject, (grants) => {
      const kept = without(grants, grant);
      if (kept.length === grants.length)
        throw new Error('Someone else has changed this rule. Cancel to see it.');
      return kept;
    });
    return `Removed a rule of ${subject}.`;
  }
</script>

<Card title="Rules" note={page.data && DEFAULTS[page.data.default]} flush>
  {#snippet actions()}
    <Search param="search" label="Subject or resource" />
    <Action label="Add rule" title="Add a rule" kind="solid" run={add}>
      <p>
        From its first rule on, a subject may do only what is granted. A name may end with <code>*</code> and
        contain <code>{'{sub}'}</code>.
      </p>
      <GrantFields several />
    </Action>
  {/snippet}
  <Loaded from={page}>
    {#snippet children({ next })}
      <Table {rows} columns={COLUMNS} key={({ subject, i }) => `${i} ${subject}`} pageRows={20}>
        {#snippet cells({ subject, grant })}
          {const resource = $derived(grant && resourceText(grant))}
          <td title={subject}>{subject}</td>
          <td>{grant?.ops.join(', ') ?? 'None'}</td>
          <td class="wide" title={resource}>{resource}</td>
          <td class="numeric">
            {#if grant}
              <Action
                label="Remove"
                title="Remove this rule of {subject}?"
                kind="danger"
                run={() => remove(subject, grant)}
              >
                <p>
                  It allows {grantText(grant)}. Removing the last rule does not give a subject its whole role
                  back.
                </p>
              </Action>
            {/if}
          </td>
        {/snippet}
        {#snippet empty()}<Empty title={route.param('search') ? 'No rule matches' : 'No rules'} />{/snippet}
      </Table>
      <CursorPager {next} />
    {/snippet}
  </Loaded>
</Card>
