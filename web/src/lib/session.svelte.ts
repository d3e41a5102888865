// Who is signed in. A token lasts as long as the tab; a password session is the proxy's cookie.
import { getOwnAccess, type Resource } from '../api/access';
import { getAccess, getUser, logIn, logOut, type Access, type TenantCluster } from '../api/auth';
import { ApiError, credentials, messageOf } from '../api/http';
import { finishSignIn, forgetSignIn, renewedToken } from '../api/oidc';
import { Rights } from './rights';
import { route } from './route.svelte';

const NOTHING = {
  read: false,
  push: false,
  configure: false,
  remove: false,
  writeState: false,
  readNodes: false,
};

/** What each capability needs of the caller's grants. */
const OPS = { read: 'read', push: 'produce', configure: 'manage', remove: 'manage', writeState: 'write' };

const canHaveGrants = (access?: Access) => access?.can.read && access.credential !== 'not_needed';

function remember(name: 'token' | 'cluster', value: string) {
  credentials[name] = value;
  sessionStorage.setItem(`queen.${name}`, value);
  if (name === 'token' && !value) forgetSignIn();
}

class Session {
  access = $state.raw<Access>();
  rights = $state.raw<Rights>();
  clusters = $state.raw<TenantCluster[]>([]);
  cluster = $state('');
  /** Why the session could not start, or has ended. */
  error = $state('');

  /** For what concerns no resource of the tenant. Otherwise use may(). */
  get can() {
    const can = this.access?.can ?? NOTHING;
    return { ...can, readNodes: can.readNodes && this.rights?.own.readNodes !== false };
  }

  /** Whether both the role and the grants allow it, for at least one name in the field `some`. Reactive. */
  may(capability: keyof typeof OPS, resource: Resource, some?: keyof Resource): boolean {
    return this.can[capability] && (this.rights?.allows({ op: OPS[capability], ...resource }, some) ?? true);
  }

  /** Keeps the decisions of may() unless the grants have changed. */
  async reloadRights(signal: AbortSignal) {
    if (!canHaveGrants(this.access)) return;
    const own = await getOwnAccess(signal);
    if (this.rights?.incomplete || JSON.stringify(own) !== JSON.stringify(this.rights?.own))
      this.rights = new Rights(own);
  }

  async start() {
    for (const name of ['token', 'cluster'] as const)
      credentials[name] = sessionStorage.getItem(`queen.${name}`) ?? '';
    credentials.onRejected = () => this.#end('Your session has ended. Sign in again.');
    credentials.renew = async () => {
      const token = await renewedToken();
      if (token) remember('token', token);
    };
    this.error = '';
    try {
      const refusal = await this.#returnFromProvider().catch(messageOf);
      await this.#load();
      this.error = refusal ?? '';
    } catch (error) {
      const rejected = error instanceof ApiError && [401, 403, 421].includes(error.status);
      if (rejected) await this.signOut().catch(() => {});
      this.error = messageOf(error);
    }
  }

  async signInWithToken(token: string) {
    credentials.token = token;
    try {
      await this.#load();
      remember('token', token);
    } catch (error) {
      credentials.token = '';
      throw error;
    }
  }

  async signInWithPassword(email: string, password: string) {
    await logIn(email, password);
    await this.#load();
  }

  async selectCluster(slug: string) {
    remember('cluster', slug);
    await this.#load().finally(() => remember('cluster', this.cluster));
  }

  async signOut() {
    remember('token', '');
    remember('cluster', '');
    await logOut();
    await this.#load();
  }

  async #returnFromProvider() {
    const signedIn = await finishSignIn();
    if (!signedIn) return;
    remember('token', signedIn.token);
    route.go(signedIn.fragment);
  }

  #end(reason: string) {
    remember('token', '');
    if (this.access) this.access = { ...this.access, credential: 'missing', can: NOTHING };
    this.error = reason;
  }

  async #load() {
    let access = await getAccess();
    const user = access.credential === 'session' ? await getUser() : undefined;
    const cluster = user?.acting_cluster?.slug ?? user?.clusters[0]?.slug ?? '';
    remember('cluster', cluster);
    if (cluster && !user?.acting_cluster) access = await getAccess();
    if (credentials.token && !access.can.read)
      throw new ApiError(
        403,
        'The dashboard needs a token that may read. This one has no such role or scope.',
      );
    // An error, such as that of a suspended cluster, must not prevent signing in. reloadRights() tries again.
    const own = canHaveGrants(access) && (await getOwnAccess().catch(() => {}));
    this.rights = own ? new Rights(own) : undefined;
    this.clusters = user?.clusters ?? [];
    this.cluster = cluster;
    this.access = access;
    this.error = '';
  }
}

export const session = new Session();
