<!-- Swagger UI, with the dashboard's session, theme and search field in place of its own. -->
<script lang="ts">
  import SwaggerUI from 'swagger-ui-dist/swagger-ui-bundle.js';
  import notices from 'swagger-ui-dist/swagger-ui-bundle.js.LICENSE.txt?url';
  import 'swagger-ui-dist/swagger-ui.css';
  import { credentialHeaders } from '../../api/http';
  import { theme } from '../../lib/theme.svelte';
  import { plugin } from './plugin';

  let { spec, search }: { spec: object; search: string } = $props();

  function render(domNode: HTMLElement) {
    const ui = SwaggerUI({
      domNode,
      // A reverse proxy may serve the node below a path.
      spec: { ...spec, servers: [{ url: new URL('.', location.href).href }] },
      plugins: [plugin],
      requestInterceptor: (sent: { headers: object }) => ({
        ...sent,
        headers: { ...sent.headers, ...credentialHeaders() },
      }),
      showMutatedRequest: false, // keeps the token off the screen
      showExtensions: true, // x-queen-access
      defaultModelExpandDepth: 4,
      syntaxHighlight: false,
    });
    $effect(() => void ui.layoutActions.updateFilter(search));
    // It cannot be unmounted, but this removes its list, which listens to the window's scrolling.
    return () => ui.layoutActions.show('page', false);
  }

  $effect(() => void document.documentElement.classList.toggle('dark-mode', theme.isDark));
</script>

<div id="reference" class="swagger-ui" {@attach render}></div>
<p class="muted">Shown with Swagger UI (<a href={notices}>notices</a>).</p>

<style>
  :global(html:root.dark-mode),
  #reference {
    background: none;
  }

  /* The id outweighs Swagger UI's own selectors. */
  #reference :global {
    * {
      transition: none;
      animation: none;
    }

    .response-col_links {
      display: none;
    }

    .opblock-tag {
      padding-left: 0;
      font: 600 1.125rem var(--font);
      text-transform: capitalize;
    }

    .opblock {
      --tone: var(--accent);
      margin-bottom: 6px;
      background: var(--surface);
    }

    .opblock-post {
      --tone: var(--good);
    }

    .opblock-put {
      --tone: var(--warn);
    }

    .opblock-delete {
      --tone: var(--bad);
    }

    .opblock,
    .opblock-summary {
      border-color: var(--line);
      box-shadow: none;
    }

    .opblock-summary-method,
    .execute {
      border-color: transparent;
      background: var(--tone);
      color: var(--on-solid);
      text-shadow: none;
    }

    .opblock-section-header,
    .model-box,
    .json-schema-2020-12 {
      background: var(--raised);
    }

    .opblock-summary-control {
      white-space: normal;
    }

    .opblock-summary-control:hover {
      background: none;
    }
  }
</style>
