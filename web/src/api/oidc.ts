// Signs in at the OpenID provider, as a public client with the authorization code flow and PKCE.
// The node verifies the signature of the ID token, on every request.
import * as oauth from 'oauth4webapi';
import { messageOf } from './http';

export interface OidcClient {
  issuer: string;
  clientId: string;
  scopes: string;
}

interface Parties {
  provider: oauth.AuthorizationServer;
  client: oauth.Client;
}

interface Attempt extends Parties {
  state: string;
  nonce: string;
  verifier: string;
  fragment: string;
}

interface Renewal extends Parties {
  refreshToken: string;
  dueAt: number;
}

const [ATTEMPT, RENEWAL] = ['queen.attempt', 'queen.renewal'];
const [TIMEOUT_MS, RETRY_MS] = [10_000, 10_000];

const stored = <T>(key: string): T | null => JSON.parse(sessionStorage.getItem(key) ?? 'null');
const store = (key: string, value: Attempt | Renewal) => sessionStorage.setItem(key, JSON.stringify(value));
const thisPage = () => location.origin + location.pathname;

/** The node accepts an issuer without TLS only on a loopback address. */
const optionsFor = (issuer: string) => ({
  [oauth.allowInsecureRequests]: issuer.startsWith('http:'),
  signal: AbortSignal.timeout(TIMEOUT_MS),
});

function failure(cause: unknown): Error {
  const refused =
    cause instanceof oauth.AuthorizationResponseError || cause instanceof oauth.ResponseBodyError;
  return new Error(
    `Single sign-on failed: ${refused ? (cause.error_description ?? cause.error) : messageOf(cause)}`,
  );
}

function keep({ provider, client }: Parties, tokens: oauth.TokenEndpointResponse, previous?: string) {
  const claims = oauth.getValidatedIdTokenClaims(tokens);
  const refreshToken = tokens.refresh_token ?? previous;
  if (!claims || !refreshToken) return forgetSignIn();
  store(RENEWAL, {
    provider,
    client,
    refreshToken,
    dueAt: Date.now() + 0.75 * (claims.exp - claims.iat) * 1000,
  });
}

/** Leaves the page. */
export async function beginSignIn({ issuer, clientId, scopes }: OidcClient) {
  if (!isSecureContext) throw failure('the dashboard must be served over HTTPS, or on localhost.');
  const provider = await oauth
    .discoveryRequest(new URL(issuer), optionsFor(issuer))
    .then((response) => oauth.processDiscoveryResponse(new URL(issuer), response))
    .catch((cause) => Promise.reject(failure(`${issuer}: ${messageOf(cause)}`)));
  const [state, nonce] = [oauth.generateRandomState(), oauth.generateRandomNonce()];
  const verifier = oauth.generateRandomCodeVerifier();
  const client = { client_id: clientId };
  const query = {
    ...client,
    response_type: 'code',
    redirect_uri: thisPage(),
    scope: scopes,
    state,
    nonce,
    code_challenge: await oauth.calculatePKCECodeChallenge(verifier),
    code_challenge_method: 'S256',
  };
  const url = new URL(provider.authorization_endpoint ?? '');
  for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value);
  store(ATTEMPT, { provider, client, state, nonce, verifier, fragment: location.hash });
  location.assign(url);
}

/** If the provider has sent the browser here, returns the ID token and the fragment at which the sign-in began. */
export async function finishSignIn() {
  const query = new URLSearchParams(location.search);
  if (!query.has('code') && !query.has('error')) return;
  const attempt = stored<Attempt>(ATTEMPT);
  sessionStorage.removeItem(ATTEMPT);
  history.replaceState(null, '', thisPage());
  if (!attempt) throw failure('it was not started in this tab.');
  const { provider, client, state, nonce, verifier, fragment } = attempt;
  try {
    const code = oauth.validateAuthResponse(provider, client, query, state);
    const response = await oauth.authorizationCodeGrantRequest(
      provider,
      client,
      oauth.None(),
      code,
      thisPage(),
      verifier,
      optionsFor(provider.issuer),
    );
    const tokens = await oauth.processAuthorizationCodeResponse(provider, client, response, {
      expectedNonce: nonce,
      requireIdToken: true,
    });
    keep(attempt, tokens);
    return { token: tokens.id_token!, fragment };
  } catch (cause) {
    throw failure(cause);
  }
}

async function renew(renewal: Renewal) {
  const { provider, client, refreshToken } = renewal;
  store(RENEWAL, { ...renewal, dueAt: Date.now() + RETRY_MS });
  const response = await oauth.refreshTokenGrantRequest(
    provider,
    client,
    oauth.None(),
    refreshToken,
    optionsFor(provider.issuer),
  );
  const tokens = await oauth.processRefreshTokenResponse(provider, client, response);
  if (!stored(RENEWAL)) return; // signed out meanwhile
  keep(renewal, tokens, refreshToken);
  return tokens.id_token;
}

let renewing: Promise<string | undefined> | undefined;

/** Returns a new ID token if one is due and the provider gives one. Otherwise the node reports the expiry. */
export async function renewedToken() {
  const renewal = stored<Renewal>(RENEWAL);
  if (renewal && Date.now() >= renewal.dueAt)
    renewing ??= renew(renewal)
      .catch(() => undefined)
      .finally(() => (renewing = undefined));
  return renewing;
}

export function forgetSignIn() {
  sessionStorage.removeItem(RENEWAL);
}
