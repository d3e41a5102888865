// Adapts Swagger UI to a page of the dashboard. Its plugin interface has no types.

/** Keeps the operations that have every word. The default filter reads only the names of tags. */
function opsFilter(tags: any, phrase: string) {
  const words = phrase.toLowerCase().split(/\s+/);
  const matches = (entry: any) => {
    const prose = ['operationId', 'summary', 'description'].map((name) => entry.getIn(['operation', name]));
    const text = [entry.get('method'), entry.get('path'), ...prose].join(' ').toLowerCase();
    return words.every((word) => text.includes(word));
  };
  return tags
    .map((tag: any) => tag.set('operations', tag.get('operations').filter(matches)))
    .filter((tag: any) => tag.get('operations').size);
}

/** Follows local references. The default resolver for OpenAPI 3.1 blocks the page for seconds on this document. */
async function resolveSubtree(spec: object, path: string[]) {
  const at = (names: string[]) => names.reduce((node: any, name) => node?.[name], spec);
  function inline(node: any, parents: string[]): unknown {
    if (Array.isArray(node)) return node.map((item) => inline(item, parents));
    if (typeof node !== 'object' || !node || parents.includes(node.$ref)) return node;
    const { $ref, ...own } = node;
    if ($ref) return inline({ ...at($ref.split('/').slice(1)), ...own, $$ref: $ref }, [...parents, $ref]);
    if (own.in === 'query') own.description ??= own.schema.description; // which is otherwise not shown
    return Object.fromEntries(Object.entries(own).map(([name, value]) => [name, inline(value, parents)]));
  }
  return { spec: inline(at(path), []), errors: [] };
}

export function plugin({ React }: any) {
  function BaseLayout({ getComponent, layoutSelectors, specSelectors }: any) {
    if (!layoutSelectors.isShown('page', true)) return null;
    if (!specSelectors.taggedOperations().size) return 'No operation matches.';
    return React.createElement(getComponent('operations', true));
  }
  const hidden = () => null;
  return {
    fn: { opsFilter, resolveSubtree },
    components: { BaseLayout, authorizeOperationBtn: hidden, JSONSchema202012ExpandDeepButton: hidden },
  };
}
