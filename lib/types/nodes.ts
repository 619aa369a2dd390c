// The ways in which users can describe a node in the option `nodes`. options/nodes.ts parses them.

/** One entry of {@link RedlockOptions.nodes}. */
export type NodeSource = string | URL | NodeOptions | RedisClient | ClientOptions

/**
 * Describes one node. Say where it is with one of `url`, `host`, `path`, `sentinels` and `cluster`. Giving a setting
 * twice, such as a password both in the URL and in `password`, is an error.
 *
 * @example
 * ```ts
 * const redlock = new Redlock({ nodes: { host: 'redis.internal', password: () => fetchPassword(), tls: true } })
 * ```
 */
export interface NodeOptions {
  /** The node's URL, in one of the formats of {@link RedlockOptions.nodes}. */
  url?: string | undefined

  /** The server's host name, IPv4 address or IPv6 address. */
  host?: string | undefined

  /**
   * The server's TCP port, from 1 to 65535.
   *
   * @default 6379
   */
  port?: number | undefined

  /**
   * Which IP versions to use: `4` for IPv4 only, `6` for IPv6 only, or `0` for both.
   *
   * @default 0
   */
  family?: 0 | 4 | 6 | undefined

  /** The absolute path of the server's Unix socket. */
  path?: string | undefined

  /**
   * The Sentinels to ask for the current primary. The client also asks other Sentinels that these report. Their ports
   * default to 26379.
   */
  sentinels?: readonly HostOptions[] | undefined

  /**
   * The name under which the Sentinels know the primary, such as `mymaster`.
   *
   * @default the option `name`
   */
  group?: string | undefined

  /** The ACL user for the Sentinels. It requires a `sentinelPassword`. */
  sentinelUsername?: string | undefined

  /**
   * The password for the Sentinels, or a function that returns it, as for `password`. If the Sentinels reject it,
   * quorlock emits a process warning (`QUORLOCK_NODE`).
   */
  sentinelPassword?: string | (() => string | Promise<string>) | undefined

  /**
   * Enables TLS for the connections to the Sentinels. `true` reuses the settings in `tls`.
   *
   * @default no TLS
   */
  sentinelTLS?: boolean | TlsOptions | undefined

  /**
   * The servers of a Redis Cluster to ask which server stores the locks. The client also asks other servers that these
   * report. Their ports default to 6379. The `keyPrefix` must contain a hash tag, unless you set `sharded`.
   */
  cluster?: readonly HostOptions[] | undefined

  /**
   * Translates the addresses that Sentinels or a cluster report into addresses that this process can reach, as in
   * `{ '10.0.0.1:6379': { host: 'example.com', port: 7000 } }`.
   */
  natMap?: { readonly [address: string]: HostOptions } | undefined

  /**
   * The ACL user. It requires a password.
   *
   * @default Redis's default user
   */
  username?: string | undefined

  /**
   * The password, or a function that returns it. The function is called for each new connection, so the password can
   * rotate, and it must finish within `connectTimeout`. If it fails, the node is down with the code `AUTH`, and only
   * the class and the code of its error are reported.
   */
  password?: string | (() => string | Promise<string>) | undefined

  /**
   * The database number, from 0 to 65535.
   *
   * @default 0
   */
  db?: number | undefined

  /**
   * Enables TLS. Pass `true` for the default settings, an object with your own, or a function that returns either. The
   * function is called for each new connection, so certificates can rotate. If it fails, the node is down with the code
   * `TLS`.
   *
   * It enables TLS even next to a `redis://` or `valkey://` URL, but cannot be combined with a socket path.
   *
   * @default no TLS, unless the URL asks for it
   */
  tls?: boolean | TlsOptions | (() => true | TlsOptions | Promise<true | TlsOptions>) | undefined

  /**
   * The node's name in votes, events and statistics. It has 1 to 128 characters, and must not be a URL. If two nodes
   * have the same name, the second gets the suffix `#2`.
   *
   * @default `host:port`
   */
  name?: string | undefined
}

/** The address of a Sentinel or of a server. */
export type HostOptions = {
  /** A host name, IPv4 address or IPv6 address. */
  host: string

  /** The TCP port, from 1 to 65535. */
  port?: number | undefined
}

/**
 * The options of ioredis that only tune a client, such as those below. A node may have them, so that it can double as
 * BullMQ's `connection`, and quorlock ignores them. All its other options mean what they do in {@link NodeOptions}.
 */
export type ClientOptions = {
  connectTimeout?: number | undefined
  enableReadyCheck?: boolean | undefined
  lazyConnect?: boolean | undefined
  maxRetriesPerRequest?: number | null | undefined
}

/** An ioredis or node-redis client. quorlock reads its settings, but opens connections of its own. */
export type RedisClient = {
  connect(): Promise<unknown>
  options?: object | undefined
}

/**
 * The TLS settings of a node. Certificates and keys are in PEM format. Their line breaks may also be written as spaces
 * or as the two characters `\n`, as is common in `.env` files. As in Node.js, an empty string counts as not set.
 */
export interface TlsOptions {
  /**
   * The certificates to trust: those of certificate authorities, or of the servers themselves.
   *
   * @default the certificates that Node.js trusts
   */
  ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined

  /** The client certificate, for mutual TLS. It requires `key`. */
  cert?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined

  /** The private key that belongs to `cert`. */
  key?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined

  /** The passphrase of `key`, if that is encrypted. */
  passphrase?: string | undefined

  /**
   * The name for which the server's certificate must be valid.
   *
   * @default the node's host
   */
  servername?: string | undefined

  /**
   * Pass `() => undefined` to accept any certificate from a trusted authority, whatever name it was issued for. Some
   * managed services require this. A function that does check the name is an error: use `servername` instead.
   *
   * @default the name is verified
   */
  checkServerIdentity?: ((host: string, certificate: never) => Error | undefined) | undefined

  /**
   * Whether to verify the server's certificate. With `false`, an attacker on the network can read and change all
   * traffic.
   *
   * @default true, unless the variable `NODE_TLS_REJECT_UNAUTHORIZED` is 0
   */
  rejectUnauthorized?: boolean | undefined

  /**
   * With `'TLSv1.3'`, a server that only has TLS 1.2 is refused. `'TLSv1.2'` and older versions allow 1.2 and 1.3.
   *
   * @default `tls.DEFAULT_MIN_VERSION`
   */
  minVersion?: string | undefined
}
