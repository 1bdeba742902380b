import { crc32 } from 'node:zlib';
import type { PackRange } from '../../../../src/core/shard/packs.ts';
import { rangesOf } from '../../../../src/core/shard/packs.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import type { TaskStream } from '../../../../src/core/shard/task-streams.ts';
import { NONE, State } from '../../../../src/core/shard/task-table.ts';
import { splitRecord } from '../../../../src/wire/records/offloaded.ts';
import { encodeLedger } from '../../../../src/wire/records/tree-ledger.ts';

/**
 * All state of a shard that is derived from its log, as sorted lines of text. Two states from the same log have the
 * same lines, whatever internal ids they use.
 */
export function snapshot(state: ShardState): string[] {
  const { tasks, mailboxes, types, sessions, batches, deadLetters, dedup, outbox, pendingReplies } = state;
  const lines: string[] = [];
  const held = new Map<string, string>();
  for (const slot of tasks.slots()) {
    const leased = tasks.state[slot] === State.leased;
    const deadLetter = deadLetters.get(slot);
    const mailbox = mailboxes.name(tasks.mailbox[slot]!);
    const offset = tasks.offset[slot]!;
    const length = tasks.length[slot]!;
    const entry = batches.bytes(tasks.batch[slot]!).subarray(offset + 8, offset + length);
    lines.push(
      [
        'task',
        tasks.order[slot]!.toString().padStart(16, '0'),
        tasks.tag[slot],
        tasks.state[slot],
        tasks.kind[slot],
        tasks.priority[slot],
        tasks.flags[slot],
        tasks.attempts[slot],
        tasks.deliveries[slot],
        mailbox,
        types.text(tasks.type[slot]!),
        leased ? sessions.text(tasks.session[slot]!) : '-',
        tasks.accepted[slot],
        tasks.notBefore[slot],
        tasks.deadline[slot],
        batches.sequence(tasks.batch[slot]!),
        length,
        crc32(entry),
        dedup.slot(tasks.entry[slot]!) === slot,
        deadLetter ? `${deadLetter.reason} ${deadLetter.at} ${deadLetter.error}` : '',
        describeStream(state.streams.get(slot)),
        `failures ${crc32(state.failures.get(slot) ?? '')}`,
        JSON.stringify(state.offloadedOf(slot)),
      ].join(' '),
    );
    held.set(mailbox, '');
  }
  for (const name of held.keys()) {
    const id = mailboxes.find(name);
    lines.push(
      `mailbox ${name} ${mailboxes.queued[id]} ${mailboxes.leased[id]} ${mailboxes.suspended[id]} ${mailboxes.bytes[id]}`,
    );
  }
  for (const { mailbox, id, sequence, bytes } of state.records.values())
    lines.push(`record ${mailbox} ${id} ${sequence} ${bytes.length} ${crc32(bytes)}`);
  lines.push(
    `streams ${state.streams.bytes} failures ${state.failures.bytes} records ${state.records.bytes}`,
  );
  for (const pack of referencesOf(state).keys()) lines.push(`pack ${pack} ${state.packs.bytesOf(pack)}`);
  lines.push(
    `packs ${state.packs.bytes} offloaded ${state.offloaded.bytes} results ${state.resultBytes}`,
    `offloadable ${state.offloadableBytes} ${state.streams.offloadableBytes} ${state.streams.offloadable.size}`,
  );
  for (let shard = 0; shard < outbox.shards; shard++) {
    for (const { number, mailbox, type, entry, sequence } of outbox.pending(shard)) {
      lines.push(`parcel ${shard} ${number} ${mailbox} ${type} ${crc32(entry)} ${sequence}`);
    }
    lines.push(`issued ${shard} ${outbox.issued(shard)}`);
  }
  const { forwarded, received } = outbox.marks();
  lines.push(`forwarded ${forwarded.join(' ')}`, `received ${received.join(' ')}`);
  const ring = dedup.exportRing();
  lines.push(`ids ${dedup.size} ${ring.length} ${crc32(ring)}`);
  lines.push(`chosen ids ${dedup.chosenBytes} ${crc32(dedup.exportChosen())}`);
  const homes = dedup
    .recentChosen()
    .map((entry) => [dedup.homes.get(entry), dedup.homes.get(entry) && dedup.homes.word(entry)]);
  lines.push(`homes of ids ${dedup.homes.size} ${crc32(JSON.stringify(homes))}`);
  for (const [order, tag] of state.undropped) lines.push(`undropped ${order} ${tag}`);
  for (const [id, { mailbox, type, requester }] of pendingReplies.entries())
    lines.push(`awaited ${id} ${mailbox} ${type} ${requester}`);
  const oldest = batches.oldest();
  lines.push(
    `oldest ${oldest === NONE ? '-' : batches.sequence(oldest)} cut ${state.truncationPoint()} bytes ${state.bytes}`,
  );
  lines.push(`epoch ${state.epoch.revision}.${state.epoch.counter}`);
  lines.push(`sequence ${state.sequence} owner ${state.ownerSequence} checkpoint ${state.checkpointFloor}`);
  return lines.sort();
}

/** The ranges to which tasks and pending records refer, by pack. It does not depend on `ShardState.packs`. */
export function referencesOf(state: ShardState): Map<number, PackRange[]> {
  const parts = [
    ...Array.from(state.tasks.slots(), (slot) => state.offloadedOf(slot)),
    ...Array.from(state.records.values(), ({ bytes }) => splitRecord(bytes)?.offloaded),
  ];
  return Map.groupBy(parts.filter(Boolean).flatMap(rangesOf), ({ pack }) => pack);
}

/** The events with their summary, the saved state, the last writer and the ledger of a task; empty if it has none. */
export function describeStream(stream: TaskStream | undefined): string {
  if (!stream) return '';
  const { count, lastKind, waitNumber, journal, sealed, inputs, state, writer, ledger } = stream;
  const by =
    writer &&
    [
      writer.session,
      writer.delivery,
      writer.epoch,
      writer.attempt,
      writer.writes,
      writer.isWaiting === true,
    ].join('/');
  const tree =
    ledger &&
    [ledger.reportedCost, ledger.descendantCost, ledger.nodes.length, crc32(encodeLedger(ledger))].join('/');
  const events = `${count} ${lastKind} ${waitNumber} ${crc32(stream.slice())} ${JSON.stringify(journal)}`;
  const parts = sealed.map(({ lastNumber, events: { id } }) => `${id} to ${lastNumber}`);
  return `events ${events} sealed [${parts.join()}] inputs [${inputs.join()}] state ${state && crc32(state)} by ${by} ledger ${tree}`;
}

/** The first lines in which two snapshots differ; `undefined` if they are equal. */
export function difference(one: readonly string[], other: readonly string[]): string | undefined {
  if (one.length === other.length && one.every((line, index) => line === other[index])) return undefined;
  const ones = new Set(one);
  const others = new Set(other);
  const left = one.filter((line) => !others.has(line)).slice(0, 5);
  const right = other.filter((line) => !ones.has(line)).slice(0, 5);
  return `${left.map((line) => `- ${line}`).join('\n')}\n${right.map((line) => `+ ${line}`).join('\n')}`;
}
