// Sends requests to the listener that served the page.

export class ApiError extends Error {
  /** `status` is 0 if there was no response. */
  constructor(
    readonly status: number,
    message: string,
    readonly code?: string,
  ) {
    super(message);
  }
}

export interface RequestOptions {
  query?: Record<string, string | number | boolean | undefined>;
  /** A string is sent as it is, and anything else as JSON. */
  body?: unknown;
  signal?: AbortSignal;
}

const TIMEOUT_MS = 30_000;

/** Set by the session. */
export const credentials = { token: '', cluster: '', renew: async () => {}, onRejected: () => {} };

/** A tag that percent-encodes each value as one path segment. */
export function path(parts: TemplateStringsArray, ...values: string[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

/** Omits the parameters that are undefined or empty. The result is empty or starts with `?`. */
export function queryString(query: RequestOptions['query'] = {}): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== '');
  return given.length ? `?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}` : '';
}

function errorOf(response: Response, body: string): ApiError {
  const made = (text: string, code?: string) =>
    new ApiError(response.status, text || `HTTP ${response.status}`, code);
  try {
    const { error, detail, status, code } = JSON.parse(body);
    return made(
      status === 'starting' ? 'The node is starting.' : [error, detail].filter(Boolean).join(': '),
      code,
    );
  } catch {
    return made(response.headers.get('content-type')?.startsWith('text/plain') ? body : '');
  }
}

export function credentialHeaders(): Record<string, string> {
  return {
    ...(credentials.token && { Authorization: `Bearer ${credentials.token}` }),
    ...(credentials.cluster && { 'x-queen-act-cluster': credentials.cluster }),
  };
}

/** Returns the body of a successful response. `route` is relative to the page. Throws ApiError. */
export async function requestText(method: string, route: string, options: RequestOptions = {}) {
  // A browser removes these segments from a URL, even if they are encoded, and so would call another route.
  if (route.split('/').some((segment) => segment === '.' || segment === '..'))
    throw new ApiError(400, 'A browser cannot address the names . and .. in a URL. Use queenctl for this.');
  const { query, body, signal } = options;
  await credentials.renew();
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  let response: Response;
  let text: string;
  try {
    response = await fetch(route + queryString(query), {
      method,
      headers: { ...credentialHeaders(), ...(body !== undefined && { 'Content-Type': 'application/json' }) },
      body: typeof body === 'string' ? body : JSON.stringify(body),
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    text = await response.text();
  } catch {
    const outcome = method === 'GET' ? '' : ' The request may still have taken effect.';
    throw new ApiError(0, `The node did not respond.${outcome}`);
  }
  if (response.status === 401 && !route.startsWith('auth/')) credentials.onRejected();
  if (!response.ok) throw errorOf(response, text);
  return text;
}

export async function request<T = void>(method: string, route: string, options?: RequestOptions): Promise<T> {
  return JSON.parse(await requestText(method, route, options));
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
