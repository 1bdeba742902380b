import type { Sender } from '../../core/answerers.ts';
import { plainSender } from '../../core/answerers.ts';
import type { EarlyInput } from '../../core/shard/task-waits.ts';

/** Builds `JournalSummary.senders`, which has each sender once, because a sender may have hundreds of groups. */
export class SenderTable {
  readonly senders: ReturnType<typeof plainSender>[] = [];
  /** The approximate size of the encoded senders. */
  bytes = 0;
  private readonly positions = new Map<string, number>();

  /** The position of a sender from 1, or 0 for an unknown sender. */
  add(sender: Sender | undefined): number {
    if (!sender) return 0;
    const flags = [sender.hasUnknownGroups, sender.lacksManage, sender.isNotRequester].map((is) =>
      is ? 1 : 0,
    );
    const key = [sender.name, flags.join(''), ...sender.groups].join('\n');
    if (!this.positions.has(key)) {
      this.positions.set(key, this.senders.push(plainSender(sender)));
      this.bytes += Buffer.byteLength(key) + sender.groups.length;
    }
    return this.positions.get(key)!;
  }

  /** The inputs as a summary stores them. */
  messagesOf(inputs: readonly EarlyInput[]): (Omit<EarlyInput, 'sender'> & { sender: number })[] {
    return inputs.map((input) => ({ ...input, sender: this.add(input.sender) }));
  }
}
