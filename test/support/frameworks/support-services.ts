/** The model and the shop of the agents in examples/support. Both record their calls, and can hang in one. */
import type { RequestListener } from 'node:http';
import { json } from 'node:stream/consumers';
import type { Prompt, Reply } from './mock-openai.ts';
import { mockOpenAi } from './mock-openai.ts';

/** The calls of an undisturbed run. The model is called for `plan`, `policy`, `decide` and `answer`. */
export type Call = 'plan' | 'orders' | 'policy' | 'decide' | 'refunds' | 'answer';

export interface Refund {
  readonly order_id: string;
  readonly euros: number;
  readonly key: string;
}

/** What the console reads from the steps of the calls `plan` and `orders`. */
export const PLAN_READING = {
  blocks: [
    { kind: 'text', content: { text: 'Let me look at your order. ' } },
    { kind: 'call', tool: 'look_up_order', content: { json: { order_id: 'A-17' } } },
    { kind: 'call', tool: 'ask_policy', content: { json: { question: 'Is a broken teapot refunded?' } } },
  ],
  inputTokens: 200,
  outputTokens: 7,
};
export const ORDER_READING = { blocks: [{ kind: 'output', content: { text: 'One teapot.' } }] };

export class SupportServices {
  /** Every call that has begun, also one that hangs or is refused. */
  readonly calls: Call[] = [];
  readonly refunds: Refund[] = [];
  /** The user's messages in each prompt of the support agent. */
  readonly userMessages: (readonly string[])[] = [];
  /** The tokens of the finished model calls. */
  tokens = 0;
  lastTokens = 0;
  /** The results of the tools in the last prompt of the support agent. */
  toolResults: readonly string[] = [];
  /** The model requests that their client has not ended yet. */
  openRequests = 0;
  /** What the shop says about the order. */
  order = 'One teapot.';
  /** What the model appends to its text and to the order's id when it decides. */
  suffix = '';
  private readonly hangs = new Map<Call, (resume: () => void) => void>();
  private readonly refusals = new Map<Call, number[]>();

  /** Serves the model below `/v1`, and the shop at all other paths. */
  readonly listener: RequestListener = (request, response) => {
    if (request.url!.startsWith('/v1/')) {
      this.openRequests++;
      response.on('close', () => this.openRequests--);
      return this.model(request, response);
    }
    void json(request).then(async (body) => {
      const call = request.url!.slice(1) as Call;
      this.calls.push(call);
      if (call === 'refunds') this.refunds.push(body as Refund);
      await this.pauseOf(call)?.();
      response.end(call === 'refunds' ? `Refunded ${(body as Refund).euros} euros.` : this.order);
    });
  };

  /** Makes the next such call hang, a streamed one after half of its text. Then resolves with a function that resumes it. */
  hangIn(call: Call): Promise<() => void> {
    return new Promise((resolve) => this.hangs.set(call, resolve));
  }

  /** Refuses the next such model calls with an HTTP status. */
  refuse(call: Call, status: number, times = 1): void {
    this.refusals.set(call, Array<number>(times).fill(status));
  }

  private readonly model = mockOpenAi((prompt) => {
    const call = callOf(prompt);
    this.calls.push(call);
    if (call !== 'policy') this.userMessages.push(prompt.user);
    if (call !== 'policy') this.toolResults = prompt.tool;
    const status = this.refusals.get(call)?.pop();
    if (status !== undefined) return { status };
    const onFinished = (tokens: number) => (this.tokens += this.lastTokens = tokens);
    return { ...this.reply(call, prompt), pause: this.pauseOf(call), onFinished };
  });

  private reply(call: Call, prompt: Prompt): Reply {
    switch (call) {
      case 'plan':
        return {
          text: 'Let me look at your order. ',
          calls: [
            { name: 'look_up_order', arguments: { order_id: 'A-17' } },
            { name: 'ask_policy', arguments: { question: 'Is a broken teapot refunded?' } },
          ],
        };
      case 'policy':
        return { text: 'Damaged goods are refunded.' };
      case 'decide': {
        // Like a real model, this one decides differently when it is called again.
        const euros = 39 + this.calls.filter((earlier) => earlier === call).length;
        const calls = [{ name: 'refund', arguments: { order_id: `A-17${this.suffix}`, euros } }];
        return { text: `I can refund your teapot. ${this.suffix}`, calls };
      }
      default: {
        const isRefunded = prompt.tool.at(-1)!.includes('Refunded');
        return { text: isRefunded ? 'The money is on its way.' : 'I may not refund this order.' };
      }
    }
  }

  private pauseOf(call: Call): (() => Promise<void>) | undefined {
    const hung = this.hangs.get(call);
    this.hangs.delete(call);
    return hung && (() => new Promise((resume) => hung(resume)));
  }
}

function callOf({ tools, tool: results }: Prompt): Call {
  if (tools.length === 0) return 'policy';
  if (results.length === 0) return 'plan';
  return results.length === 2 ? 'decide' : 'answer';
}
