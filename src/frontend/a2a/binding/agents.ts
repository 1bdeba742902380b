import type { AgentInterface } from '@a2a-js/sdk';
import { Extensions } from '@a2a-js/sdk';
import type { A2ARequestHandler } from '@a2a-js/sdk/server';
import { ServerCallContext } from '@a2a-js/sdk/server';
import type { Client } from '../../../api/client.ts';
import type { Clock, Random } from '../../../std/clock.ts';
import type { Glob } from '../../../std/glob.ts';
import { MailboxAgent } from '../inbound/agent.ts';
import type { Version } from './version.ts';

/** Creates the agent that serves one call, whichever binding has carried the call. */
export function agentFor(call: AgentCall, options: AgentOptions): A2ARequestHandler {
  const { client, mailbox, signal, header, hold } = call;
  const { clock, random, requiresToken, serialMailboxes } = options;
  const headers: Record<string, string> = {};
  for (const name of TRACE_HEADERS) {
    const value = header(name);
    if (value !== undefined) headers[name] = value;
  }
  const interfaces = { urls: interfacesOf(call, options), requiresToken };
  const isSerial = serialMailboxes.some((glob) => glob.matches(mailbox));
  return new MailboxAgent({ client, mailbox, signal, clock, random, interfaces, headers, hold, isSerial });
}

/** The version and the extensions that a call asks for, as the methods of an agent take them. */
export function contextOf(version: Version, header: AgentCall['header']): ServerCallContext {
  const extensions = (version === '0.3' ? header('x-a2a-extensions') : undefined) ?? header('a2a-extensions');
  const requestedExtensions = Extensions.parseServiceParameter(extensions);
  return new ServerCallContext({ requestedVersion: version, requestedExtensions });
}

/** One authenticated call to the agent of a mailbox. */
export interface AgentCall {
  readonly client: Client;
  readonly mailbox: string;
  /** Aborted when the caller has gone, or the broker stops. */
  readonly signal: AbortSignal;
  /** Returns a request header by its name in lower case. */
  readonly header: (name: string) => string | undefined;
  /** Charges the size of the tasks that the agent keeps in memory. @throws HubError `exhausted` */
  readonly hold: (bytes: number) => void;
  /** The origin at which the caller has reached the HTTP port, if it has. */
  readonly origin?: string | undefined;
}

/** What the agents of all mailboxes share. */
export interface AgentOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** The URL of the HTTP port in cards, without a final slash. Default: the origin of the call. */
  readonly publicUrl?: string | undefined;
  /** The address of the gRPC port in cards. Default: cards don't list gRPC. */
  readonly grpcAddress?: string | undefined;
  /** The mailboxes in which the tasks of a context run one at a time. */
  readonly serialMailboxes: readonly Glob[];
  /** Whether cards tell clients to send a bearer token. */
  readonly requiresToken: boolean;
}

const TRACE_HEADERS = ['traceparent', 'tracestate'];

/** In the order of preference. */
function interfacesOf({ mailbox, origin }: AgentCall, options: AgentOptions): AgentInterface[] {
  const { publicUrl = origin, grpcAddress } = options;
  const interfaces: AgentInterface[] = [];
  if (publicUrl !== undefined) {
    // Without the final slash, clients that resolve paths against the URL would drop the mailbox.
    const url = `${publicUrl}/a2a/${pathSegmentOf(mailbox)}/`;
    interfaces.push(
      { url, protocolBinding: 'JSONRPC', protocolVersion: '1.0', tenant: '' },
      { url, protocolBinding: 'HTTP+JSON', protocolVersion: '1.0', tenant: '' },
      { url, protocolBinding: 'JSONRPC', protocolVersion: '0.3', tenant: '' },
    );
  }
  if (grpcAddress !== undefined)
    interfaces.push({ url: grpcAddress, protocolBinding: 'GRPC', protocolVersion: '1.0', tenant: mailbox });
  return interfaces;
}

/** A path may contain colons, so `type:ocr` stays readable. */
function pathSegmentOf(mailbox: string): string {
  return encodeURIComponent(mailbox).replaceAll('%3A', ':');
}
