import type {
  CallToolResult,
  ElicitRequestFormParams,
  InputRequiredResult,
  JSONRPCMessage,
  McpServer,
  ServerContext,
} from '@modelcontextprotocol/server';
import { CLIENT_CAPABILITIES_META_KEY, inputRequired } from '@modelcontextprotocol/server';
import type { OpenQuestion, Payload } from '../../../client/index.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { sleep } from '../../../std/clock.ts';
import { HubError, messageOf } from '../../../std/errors.ts';
import type { BrokerClient } from '../broker-client.ts';
import { approvalAdvice, getResult, personAdvice } from '../replies/advice.ts';
import { message } from '../replies/content.ts';
import { findQuestion, sendAnswer, shownQuestions } from '../tasks/answers.ts';
import type { Question } from '../tasks/task-runner.ts';
import { POLL_MS } from '../tasks/task-runner.ts';
import type { AwaitedTask, WaitOptions } from '../tasks/waiting.ts';
import { waitForReply } from '../tasks/waiting.ts';
import { isApproval } from './approval.ts';
import type { FormOutcome } from './decision.ts';
import { recordDecision, UNDECIDED } from './decision.ts';
import type { FormState } from './form.ts';
import { decodeState, digestOf, encodeState, formOf, hasForm, supportsForms } from './form.ts';

/** The least time for a decision. With the default wait, a call still ends within the usual timeout of 60 s. */
const MIN_FORM_MS = 10_000;
/** Clients limit the round trips of a call, and their error would not name the task. */
const MAX_FORMS = 5;
const INPUT_KEY = 'approval';
const UNATTENDED =
  'A model may answer approvals only if its operator has set agenthub mcp --no-elicitation, or /mcp?elicitation=false.';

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
  /** False for a client without a person, whose model then answers approvals. Default: true. */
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

  /**
   * Sends the model's answer, and returns the task to wait for. The answer to an approval is dropped, and that wait
   * shows the form.
   *
   * @throws HubError `permission` for an approval that gets no form.
   */
  async answer(
    broker: Broker,
    context: ServerContext,
    task: TaskName,
    answer: Payload,
    number: number | undefined,
  ): Promise<AwaitedTask> {
    const { elicitation, clock } = this.#options;
    const asked = elicitation === false ? undefined : await findQuestion(broker, clock, task, number);
    // If another question opens after the lookup, the broker refuses the answer, with or without a number.
    if (!asked || !isApproval(asked))
      return { ...task, input: await sendAnswer(broker, task, answer, number) };
    if (this.#canShow(context, asked)) return task;
    const advice = [...approvalAdvice(task, asked.number), UNATTENDED];
    throw new HubError('permission', `Your answer was not sent. ${advice.join(' ')}`);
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
    const needsPerson = (question: Question): boolean =>
      options.elicitation !== false && isApproval(question);
    return waitForReply(call.broker, task, call.context, options, {
      needsPerson,
      intercept: (question) =>
        needsPerson(question) && !question.excludesCaller && this.#canShow(call.context, question)
          ? this.#ask(call, question, forms)
          : undefined,
    });
  }

  /** Whether the client of this call shows forms, and the approval has one. */
  #canShow(context: ServerContext, question: OpenQuestion): boolean {
    const capabilities = capabilitiesIn(context) ?? this.#server.getClientCapabilities();
    return (this.#options.showForm !== undefined || supportsForms(capabilities)) && hasForm(question);
  }

  async #ask(call: Call<Broker>, question: Question, forms: number): Promise<ToolReply> {
    const { mailbox, id, number } = question;
    if (forms >= MAX_FORMS || (forms > 0 && this.#timeLeft(call) === 0))
      return message(`Task ${id} needs another approval. To ask the user, call ${getResult(question)}.`);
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
      return message(
        `Task ${id} waits for an approval, and the user has not decided. You can't decide for the user. When the user is ready, call ${getResult(state)}, which asks again.`,
        personAdvice(state, state.number),
      );
    const failure = `Getting the user's decision to task ${id} has failed: ${outcome.reason}. Tell the user. For the state of the task, call ${getResult(state)}.`;
    return { ...message(failure, personAdvice(state, state.number)), isError: true };
  }

  /** Shows a form until the person responds, the time is over, or the question is closed elsewhere. */
  async #show(call: Call<Broker>, params: ElicitRequestFormParams, state: FormState): Promise<FormOutcome> {
    const { clock, showForm = (request) => this.#elicit(call, request) } = this.#options;
    const { mcpReq } = call.context;
    const ended = new AbortController();
    const signal = AbortSignal.any([ended.signal, mcpReq.signal]);
    const timeoutMs = Math.max(MIN_FORM_MS, this.#timeLeft(call));
    const timer = clock.after(timeoutMs, () => ended.abort());
    const send: FormRequest['send'] = async (request) =>
      this.#server.transport?.send(request, { relatedRequestId: mcpReq.id });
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
