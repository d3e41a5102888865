<script lang="ts">
  import { checkAccess } from '../../api/access';
  import { poll, SLOW_MS } from '../../lib/poll.svelte';
  import Alert from '../../ui/Alert.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Field from '../../ui/Field.svelte';
  import Form from '../../ui/Form.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import GrantFields from './GrantFields.svelte';
  import { grantText, readFields, SOURCES } from './grants';

  let question = $state.raw<Parameters<typeof checkAccess>[0]>();
  // Polled, so that it follows changes of the rules.
  const verdict = poll(async () => (question ? checkAccess(question) : null), SLOW_MS);

  async function ask(form: FormData) {
    const { ops, ...fields } = readFields(form);
    question = { ...fields, op: ops.join() };
  }
</script>

<Card title="Check access" note="May this subject do that, and by which grant?">
  <div oninput={() => (question = undefined)}>
    <Form action="Check" submit={ask}>
      <GrantFields>
        <Field label="Client" hint="The sub of a client token of this key"><input name="sub" /></Field>
      </GrantFields>
    </Form>
  </div>
  <Loaded from={verdict}>
    {#snippet children(loaded)}
      {#if loaded}
        <Alert tone={loaded.allowed ? 'good' : 'warn'}>
          <strong>{loaded.allowed ? 'Allowed' : 'Refused'}:</strong>
          {loaded.reason}
        </Alert>
        <Facts
          facts={Object.fromEntries(
            loaded.by.map(({ source, grant }) => [SOURCES[source], grant ? grantText(grant) : 'No grant']),
          )}
        />
      {/if}
    {/snippet}
  </Loaded>
</Card>
