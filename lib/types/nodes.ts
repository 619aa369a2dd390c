export type NodeSource = string | URL | NodeOptions | RedisClient | ClientOptions

/** One node: a `url`, a `host`, a `path`, `sentinels` or a `cluster`. A value given twice is an error. */
export interface NodeOptions {
  /** As in {@link RedlockOptions.nodes}. */
  url?: string | undefined
  /** Host name, IPv4 or IPv6 address. */
  host?: string | undefined
  /** 1 to 65535. @default 6379 */
  port?: number | undefined
  /** Allows only IPv4 (4) or IPv6 (6), or both (0). @default 0 */
  family?: 0 | 4 | 6 | undefined
  /** Absolute path of a unix socket. */
  path?: string | undefined
  /** The client asks these, and others that they name, for the primary. @default port 26379 */
  sentinels?: readonly HostOptions[] | undefined
  /** The Sentinels' name for the primary, like `mymaster`. @default name */
  group?: string | undefined
  /** ACL user of the Sentinels. Needs a `sentinelPassword`. */
  sentinelUsername?: string | undefined
  /** As `password`. If the Sentinels refuse it, there is a process warning (`QUORLOCK_NODE`). */
  sentinelPassword?: string | (() => string | Promise<string>) | undefined
  /** `true` uses the options in `tls`. @default no TLS */
  sentinelTLS?: true | TlsOptions | undefined
  /**
   * The client asks these servers, and others that they name, for the one with the locks. `keyPrefix` needs a hash tag.
   * @default port 6379
   */
  cluster?: readonly HostOptions[] | undefined
  /** Replaces addresses that Sentinels or a cluster report, as in `{ '10.0.0.1:6379': { host: 'example.com', port: 7000 } }`. */
  natMap?: { readonly [address: string]: HostOptions } | undefined
  /** ACL user. Needs a password. @default the default user */
  username?: string | undefined
  /**
   * The password, or a function that returns it for each connection, within `connectTimeout`. If that fails, the node is down
   * with code `AUTH`, and only the class and code of the error are shown.
   */
  password?: string | (() => string | Promise<string>) | undefined
  /** Database number, 0 to 65535. @default 0 */
  db?: number | undefined
  /**
   * `true`, the options, or a function that returns them. Read for each connection, so certificates may change. If the function
   * fails, the node is down with code `TLS`. Not allowed with `path`, `redis://` or `valkey://`.
   */
  tls?: true | TlsOptions | (() => true | TlsOptions | Promise<true | TlsOptions>) | undefined
  /** The name in votes, events and statistics: 1 to 128 characters, no URL. A duplicate gets `#2`. @default host:port */
  name?: string | undefined
}

export interface HostOptions {
  host: string
  port?: number | undefined
}

/** Options of ioredis. Only address, login and certificates are used, not `tls.minVersion` and `tls.ciphers`. */
export interface ClientOptions {
  connectTimeout?: number | undefined
  enableReadyCheck?: boolean | undefined
  lazyConnect?: boolean | undefined
  maxRetriesPerRequest?: number | null | undefined
}

export interface RedisClient {
  connect(): Promise<unknown>
  options?: object | undefined
}

/** PEM. Line breaks may be spaces or `\n` in two characters, as in many `.env` files. */
export interface TlsOptions {
  /** Certificates to trust, of authorities or servers. @default those that Node.js trusts */
  ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined
  /** Client certificate. Needs `key`. */
  cert?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined
  /** Private key of `cert`. */
  key?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined
  /** Of an encrypted `key`. */
  passphrase?: string | undefined
  /** The name that the server's certificate must have. @default the node's host */
  servername?: string | undefined
  /** `() => undefined` accepts each certificate of a trusted authority, whatever its name. Some managed services need that. */
  checkServerIdentity?: ((host: string, certificate: never) => Error | undefined) | undefined
  /**
   * `false` lets an attacker on the network read and change everything. @default true, unless `NODE_TLS_REJECT_UNAUTHORIZED` is 0
   */
  rejectUnauthorized?: boolean | undefined
}
