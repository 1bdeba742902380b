import type {
  CallToolResult,
  ElicitRequestFormParams,
  InputRequiredResult,
  JSONRPCMessage,
  McpServer,
  ServerContext,
} from '@modelcontextprotocol/server';
import { CLIENT_CAPABILITIES_META_KEY, inputRequired } from '@modelcontextprotocol/server';
import { sleep } from '../../../std/clock.ts';
import { messageOf } from '../../../std/errors.ts';
import type { BrokerClient } from '../broker-client.ts';
import { text } from '../replies/content.ts';
import { shownQuestions } from '../tasks/answers.ts';
import type { Question } from '../tasks/task-runner.ts';
import { POLL_MS } from '../tasks/task-runner.ts';
import type { AwaitedTask, WaitOptions } from '../tasks/waiting.ts';
import { waitForReply } from '../tasks/waiting.ts';
import type { FormOutcome } from './decision.ts';
import { recordDecision, UNDECIDED } from './decision.ts';
import type { FormState } from './form.ts';
import { decodeState, digestOf, encodeState, formOf, isApproval, supportsForms } from './form.ts';

/** The least time for a decision. With the default wait, a call still ends within the usual timeout of 60 s. */
const MIN_FORM_MS = 10_000;
/** Clients limit the round trips of a call, and their error would not name the task. */
const MAX_FORMS = 5;
const INPUT_KEY = 'approval';

/** The result of a tool that waits for a task. */
export type ToolReply = CallToolResult | InputRequiredResult;

/** A form that is shown while its tool call waits. */
export interface FormRequest {
  readonly params: ElicitRequestFormParams;
  readonly state: FormState;
  readonly timeoutMs: number;
  /** Withdraws the form. */
  readonly signal: AbortSignal;
  /** Sends a message with the response of the tool call. */
  readonly send: (message: JSONRPCMessage) => Promise<void>;
}

/** Options of {@link Approvals}. */
export interface ApprovalOptions<Broker extends BrokerClient> extends WaitOptions<Broker> {
  /** False for a client that supports forms, but has no person. Default: true. */
  readonly elicitation?: boolean;
  /** Shows a form, and records the decision. Set if the client supports forms, but has no connection to this server. */
  readonly showForm?: ((request: FormRequest) => Promise<FormOutcome>) | undefined;
}

interface Call<Broker> {
  readonly broker: Broker;
  readonly context: ServerContext;
  /** When the call stops waiting, on the monotonic clock. */
  readonly until: number;
}

/**
 * Waits for tasks, and shows their approvals to the person. From protocol version 2026-07-28, a call returns the form, and
 * the client repeats the call with the decision. In earlier versions, the server sends a request during the call.
 */
export class Approvals<Broker extends BrokerClient> {
  readonly #server: McpServer['server'];
  readonly #options: ApprovalOptions<Broker>;

  constructor({ server }: McpServer, options: ApprovalOptions<Broker>) {
    this.#server = server;
    this.#options = options;
  }

  /** Whether the client of this call shows forms. If so, the model must not answer approvals. */
  asksPerson(context: ServerContext): boolean {
    if (this.#options.elicitation === false) return false;
    const capabilities = capabilitiesIn(context) ?? this.#server.getClientCapabilities();
    return this.#options.showForm !== undefined || supportsForms(capabilities);
  }

  /** Runs `begin`, and waits for its task. A call that returns with a decision has run `begin` before. */
  async reply(
    broker: Broker,
    context: ServerContext,
    begin: () => AwaitedTask | Promise<AwaitedTask>,
  ): Promise<ToolReply> {
    const { clock, waitMs } = this.#options;
    const call = (): Call<Broker> => ({ broker, context, until: clock.elapsed() + waitMs });
    const encoded = context.mcpReq.requestState<string>();
    if (encoded === undefined) {
      const task = await begin();
      return this.#wait(call(), task, 0);
    }
    const state = decodeState(encoded);
    const outcome = await recordDecision(broker, clock, state, context.mcpReq.inputResponses?.[INPUT_KEY]);
    return this.#continue(call(), state, outcome);
  }

  #wait(call: Call<Broker>, task: AwaitedTask, forms: number): Promise<ToolReply> {
    const options = { ...this.#options, waitMs: this.#timeLeft(call) };
    return waitForReply(call.broker, task, call.context, options, (question) =>
      this.asksPerson(call.context) && isApproval(question) && !question.excludesCaller
        ? this.#ask(call, question, forms)
        : undefined,
    );
  }

  async #ask(call: Call<Broker>, question: Question, forms: number): Promise<ToolReply> {
    const { mailbox, id, number } = question;
    if (forms >= MAX_FORMS || (forms > 0 && this.#timeLeft(call) === 0))
      return text(`Task ${id} needs another approval. To ask the user, call ${getResult(question)}.`);
    const state = { mailbox, id, number, digest: digestOf(question), forms: forms + 1 };
    const params = formOf(question);
    if (capabilitiesIn(call.context) === undefined)
      return this.#continue(call, state, await this.#show(call, params, state));
    const inputRequests = { [INPUT_KEY]: inputRequired.elicit(params) };
    return inputRequired({ inputRequests, requestState: encodeState(state) });
  }

  async #continue(call: Call<Broker>, state: FormState, outcome: FormOutcome): Promise<ToolReply> {
    const { mailbox, id, forms } = state;
    if (outcome.kind === 'closed') return this.#wait(call, { mailbox, id, input: outcome.input }, forms);
    if (outcome.kind === 'undecided')
      return text(
        `Task ${id} waits for the approval of a tool call, and the user has not decided. You can't decide for the user. When the user is ready, call ${getResult(state)}, which asks again.`,
      );
    const message = `Getting the user's decision to task ${id} has failed: ${outcome.reason}. Tell the user. For the state of the task, call ${getResult(state)}.`;
    return { ...text(message), isError: true };
  }

  /** Shows a form until the person responds, the time is over, or the question is closed elsewhere. */
  async #show(call: Call<Broker>, params: ElicitRequestFormParams, state: FormState): Promise<FormOutcome> {
    const { clock, showForm = (request) => this.#elicit(call, request) } = this.#options;
    const { mcpReq } = call.context;
    const ended = new AbortController();
    const signal = AbortSignal.any([ended.signal, mcpReq.signal]);
    const timeoutMs = Math.max(MIN_FORM_MS, this.#timeLeft(call));
    const timer = clock.after(timeoutMs, () => ended.abort());
    const send: FormRequest['send'] = async (message) =>
      this.#server.transport?.send(message, { relatedRequestId: mcpReq.id });
    let unanswered = UNDECIDED;
    void this.#watch(call.broker, state, signal).then((outcome) => {
      unanswered = outcome;
      ended.abort();
    });
    try {
      const outcome = await showForm({ params, state, timeoutMs, signal, send });
      return outcome.kind === 'undecided' ? unanswered : outcome;
    } catch (error) {
      return signal.aborted ? unanswered : { kind: 'failed', reason: messageOf(error) };
    } finally {
      timer.cancel();
      ended.abort();
    }
  }

  async #elicit({ broker, context }: Call<Broker>, request: FormRequest): Promise<FormOutcome> {
    const { params, state, signal, timeoutMs } = request;
    // The signal ends the request, so the MCP SDK's own timeout must be later.
    const options = { signal, timeout: timeoutMs + MIN_FORM_MS };
    const response = await context.mcpReq.send({ method: 'elicitation/create', params }, options);
    return recordDecision(broker, this.#options.clock, state, response);
  }

  /** Resolves when the task no longer shows the question, the broker stops, or the signal aborts. */
  async #watch(
    broker: Broker,
    { mailbox, id, number }: FormState,
    signal: AbortSignal,
  ): Promise<FormOutcome> {
    while (!signal.aborted && broker.state !== 'closed') {
      const shown = await broker.getTask({ mailbox, id }).then(shownQuestions, () => undefined);
      if (shown?.every((question) => question.number !== number)) return { kind: 'closed', input: 0 };
      await sleep(this.#options.clock, POLL_MS, signal);
    }
    return UNDECIDED;
  }

  #timeLeft({ until }: Call<Broker>): number {
    return Math.max(0, Math.ceil(until - this.#options.clock.elapsed()));
  }
}

/** Undefined before protocol version 2026-07-28. */
function capabilitiesIn({ mcpReq }: ServerContext): unknown {
  return (mcpReq.envelope as Record<string, unknown> | undefined)?.[CLIENT_CAPABILITIES_META_KEY];
}

function getResult({ id, mailbox }: AwaitedTask): string {
  return `get_result with ${JSON.stringify({ task_id: id, agent: mailbox })}`;
}
