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

export class SupportServices {
  /** Every call that has begun, also one that hangs or is refused. */
  readonly calls: Call[] = [];
  readonly refunds: Refund[] = [];
  /** The user's messages in each prompt of the support agent. */
  readonly userMessages: (readonly string[])[] = [];
  /** The tokens of the finished model calls. */
  tokens = 0;
  private readonly hangs = new Map<Call, () => void>();
  private readonly refusals = new Map<Call, number>();

  /** Serves the model below `/v1`, and the shop at all other paths. */
  readonly listener: RequestListener = (request, response) => {
    if (request.url!.startsWith('/v1/')) return this.model(request, response);
    void json(request).then(async (body) => {
      const call = request.url!.slice(1) as Call;
      this.calls.push(call);
      if (call === 'refunds') this.refunds.push(body as Refund);
      await this.pauseOf(call)?.();
      response.end(call === 'refunds' ? `Refunded ${(body as Refund).euros} euros.` : 'One teapot.');
    });
  };

  /** Makes the next such call hang forever, a streamed one after half of its text. Resolves when the call hangs. */
  hangIn(call: Call): Promise<void> {
    return new Promise((resolve) => this.hangs.set(call, resolve));
  }

  /** Refuses the next such model call with an HTTP status. */
  refuse(call: Call, status: number): void {
    this.refusals.set(call, status);
  }

  private readonly model = mockOpenAi((prompt) => {
    const call = callOf(prompt);
    this.calls.push(call);
    if (call !== 'policy') this.userMessages.push(prompt.user);
    const status = this.refusals.get(call);
    if (this.refusals.delete(call)) return { status };
    const onFinished = (tokens: number) => (this.tokens += tokens);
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
        const calls = [{ name: 'refund', arguments: { order_id: 'A-17', euros } }];
        return { text: 'I can refund your teapot. ', calls };
      }
      default: {
        const isRefunded = prompt.tool.at(-1)!.includes('Refunded');
        return { text: isRefunded ? 'The money is on its way.' : 'I may not refund this order.' };
      }
    }
  }

  private pauseOf(call: Call): (() => Promise<never>) | undefined {
    const hung = this.hangs.get(call);
    this.hangs.delete(call);
    return hung && (() => new Promise(() => hung()));
  }
}

function callOf({ tools, tool: results }: Prompt): Call {
  if (tools.length === 0) return 'policy';
  if (results.length === 0) return 'plan';
  return results.length === 2 ? 'decide' : 'answer';
}
