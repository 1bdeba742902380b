import { create } from '@bufbuild/protobuf';
import { z } from 'zod';
import { isReplyQueue, replyMailbox, routingKey } from '../../../core/mailbox-name.ts';
import { bareName, isIn } from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type {
  AgentView,
  ListAgentsRequest,
  ListAgentsResponse,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin, AgentViewSchema, ListAgentsResponseSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { OwnerView } from '../../owner/view.ts';
import { callAll } from '../../rpc/call-all.ts';
import type { Scoped } from '../../rpc/method.ts';
import { json, scopedRpcMethodOf } from '../../rpc/method.ts';
import type { BrokerRpc } from '../../rpc/broker-rpc.ts';
import type { Router } from '../../rpc/router.ts';
import type { Binding } from '../../sessions/binding.ts';
import type { LocalSession, SessionRegistry } from '../../sessions/registry.ts';
import { mergedPage, Page } from '../page.ts';

interface AgentsBroker {
  readonly router: Router;
  readonly sessions: SessionRegistry;
  ownerOf(mailbox: string): OwnerView | undefined;
}

/** Lists the agents of the whole cluster, once for each of their attachments. */
export class AgentList {
  private readonly broker: AgentsBroker;
  private readonly rpc: BrokerRpc<Scoped<ListAgentsRequest>, ListAgentsResponse>;
  /** From mailboxes to the {@link workerKey}s of their workers that are set aside, which only their owners know. */
  private readonly setAsideRpc: BrokerRpc<string[], string[]>;

  constructor(broker: AgentsBroker) {
    this.broker = broker;
    this.rpc = broker.router.defineBrokerRpc(scopedRpcMethodOf(Admin.method.listAgents), (scoped, done) =>
      done(undefined, this.listLocal(scoped)),
    );
    const names = json('list of names', z.array(z.string()));
    this.setAsideRpc = broker.router.defineBrokerRpc(
      { name: 'ListSetAside', request: names, response: names },
      (mailboxes, done) =>
        done(
          undefined,
          mailboxes.flatMap((mailbox) => this.setAsideLocally(mailbox)),
        ),
    );
  }

  /** Returns one page. */
  async list(scoped: Scoped<ListAgentsRequest>): Promise<ListAgentsResponse> {
    const responses = await callAll(this.rpc, scoped);
    const pages = responses.map(({ response, error }) => {
      if (!response) throw error!;
      return { items: response.agents, nextPageToken: response.nextPageToken };
    });
    const { items: agents, nextPageToken } = mergedPage(pages, agentKey, scoped.request);
    // A broker that does not respond now must not fail the list.
    const reports = await callAll(this.setAsideRpc, [...new Set(agents.map(({ mailbox }) => mailbox))]);
    const setAside = new Set(reports.flatMap(({ response }) => response ?? []));
    for (const view of agents)
      view.setAside = !view.listener && setAside.has(workerKey(view.mailbox, view.sessionId, view));
    return create(ListAgentsResponseSchema, { agents, nextPageToken });
  }

  private setAsideLocally(mailbox: string): string[] {
    const owner = this.broker.ownerOf(mailbox);
    const workers = owner?.delivery.health.setAside(owner.state.mailboxes.find(mailbox)) ?? [];
    return workers.map(({ session, spec }) => workerKey(mailbox, session, spec));
  }

  private listLocal({ namespace, request }: Scoped<ListAgentsRequest>): ListAgentsResponse {
    const page = new Page<AgentView>(request);
    for (const session of this.broker.sessions.values()) {
      for (const binding of session.bindings()) {
        const { agent, number: attachment } = binding.spec;
        if (page.endsBefore(agent) || isReplyQueue(binding.mailbox)) continue;
        if (!isIn(namespace, agent) || !bareName(agent).startsWith(request.prefix)) continue;
        page.offer(agentKey({ agent, sessionId: session.id, attachment }), () => agentView(session, binding));
      }
    }
    const { items: agents, nextPageToken } = page.finish();
    return create(ListAgentsResponseSchema, { agents, nextPageToken });
  }
}

function agentView(session: LocalSession, binding: Binding): AgentView {
  const { spec, mailbox, consumers, share } = binding;
  return create(AgentViewSchema, {
    agent: spec.agent,
    sessionId: session.id,
    client: session.client,
    mailbox,
    listener: spec.listener,
    window: share?.window.size ?? consumers[0]?.window ?? binding.window,
    inFlight: inFlightOf(binding) + directResultsOf(session, binding),
    types: [...spec.types],
    peer: session.peer,
    connected: session.connected,
    attachedAtMs: milliseconds(spec.attachedAt),
    attachment: spec.number,
  });
}

function inFlightOf({ consumers, relayed }: Binding): number {
  // The two consumers of a `reply:` mailbox share their count.
  return consumers[0]?.inFlight ?? relayed;
}

/** For the binding of a reply mailbox: the results that its session holds from other shards. */
function directResultsOf(session: LocalSession, { mailbox, spec }: Binding): number {
  if (!mailbox.startsWith('reply:') || spec.listener) return 0;
  const queue = replyMailbox(routingKey(mailbox), session.id);
  let count = 0;
  for (const other of session.bindings()) if (other.mailbox === queue) count += inFlightOf(other);
  return count;
}

/** The same for all partitions of a worker's attachment, unlike the attachment's number. */
function workerKey(
  mailbox: string,
  session: string,
  { agent, types }: { readonly agent: string; readonly types: Iterable<string> },
): string {
  return [withoutPartition(mailbox), session, agent, ...types].join('\n');
}

function agentKey({
  agent,
  sessionId,
  attachment,
}: Pick<AgentView, 'agent' | 'sessionId' | 'attachment'>): string {
  return `${agent}\n${sessionId}\n${attachment}`;
}
