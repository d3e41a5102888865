// Who is signed in. A token lasts as long as the tab; a password session is the proxy's cookie.
import { getAccess, getUser, logIn, logOut, type Access, type TenantCluster } from '../api/auth';
import { ApiError, credentials, messageOf } from '../api/http';

const NOTHING = {
  read: false,
  push: false,
  configure: false,
  remove: false,
  writeState: false,
  readNodes: false,
};

function remember(name: 'token' | 'cluster', value: string) {
  credentials[name] = value;
  sessionStorage.setItem(`queen.${name}`, value);
}

class Session {
  access = $state.raw<Access>();
  clusters = $state.raw<TenantCluster[]>([]);
  cluster = $state('');
  /** Why the session could not start, or has ended. */
  error = $state('');

  get can() {
    return this.access?.can ?? NOTHING;
  }

  async start() {
    for (const name of ['token', 'cluster'] as const)
      credentials[name] = sessionStorage.getItem(`queen.${name}`) ?? '';
    credentials.onRejected = () => this.#end('Your session has ended. Sign in again.');
    this.error = '';
    try {
      await this.#load();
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

  #end(reason: string) {
    remember('token', '');
    if (this.access) this.access = { ...this.access, credential: 'missing', can: NOTHING };
    this.error = reason;
  }

  async #load() {
    let access = await getAccess();
    if (access.credential === 'token' && !access.can.read)
      throw new ApiError(403, 'The dashboard needs a token that may read.');
    const user = access.credential === 'session' ? await getUser() : undefined;
    const cluster = user?.acting_cluster?.slug ?? user?.clusters[0]?.slug ?? '';
    remember('cluster', cluster);
    if (cluster && !user?.acting_cluster) access = await getAccess();
    this.clusters = user?.clusters ?? [];
    this.cluster = cluster;
    this.access = access;
    this.error = '';
  }
}

export const session = new Session();
