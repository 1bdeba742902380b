import { isDeepStrictEqual } from 'node:util';
import type { ChannelOptions, Client } from '@grpc/grpc-js';
import { connectivityState } from '@grpc/grpc-js';
import type { TlsOptions } from './dial.ts';
import { dial } from './dial.ts';

/** Fixed TLS options, a function that loads the current ones, or undefined for plaintext. */
export type TlsSource = TlsOptions | (() => TlsOptions) | undefined;

/** Creates gRPC clients with the current certificates. */
export class Dialer {
  private readonly source: TlsSource;
  private readonly options: ChannelOptions;
  private readonly dialed = new WeakMap<
    Client,
    { address: string; overrides: ChannelOptions; tls: TlsOptions | undefined }
  >();
  private lastTls: TlsOptions | undefined;

  constructor(source: TlsSource, options: ChannelOptions) {
    this.source = source;
    this.options = options;
  }

  /** A client that connects when it is first used. Throws if the certificates can't be used. */
  dial(address: string, tls = this.loadTls(), overrides: ChannelOptions = {}): Client {
    const client = dial(address, tls, { ...this.options, ...overrides });
    this.dialed.set(client, { address, overrides, tls });
    return client;
  }

  /**
   * The client for the next call. gRPC reconnects with the certificates that a client was created with. So a client without
   * a connection is closed and replaced if the certificates have changed. Its running calls continue.
   */
  renew(client: Client): Client {
    const state = client.getChannel().getConnectivityState(false);
    if (state !== connectivityState.IDLE && state !== connectivityState.TRANSIENT_FAILURE) return client;
    const [dialed, tls] = [this.dialed.get(client)!, this.loadTls()];
    // A file is empty while it is rewritten, and a pipe after its first read.
    const isIncomplete = [tls?.ca, tls?.cert, tls?.key].some((pem) => pem?.length === 0);
    if (isIncomplete || isDeepStrictEqual(tls, dialed.tls)) return client;
    try {
      const renewed = this.dial(dialed.address, tls, dialed.overrides);
      client.close();
      return renewed;
    } catch {
      // The files are half rewritten.
      return client;
    }
  }

  /** If loading fails, as during a certificate rotation, returns the previous options. */
  private loadTls(): TlsOptions | undefined {
    if (typeof this.source !== 'function') return this.source;
    try {
      return (this.lastTls = this.source());
    } catch (error) {
      if (this.lastTls === undefined) throw error;
      return this.lastTls;
    }
  }
}
