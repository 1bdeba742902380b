/** Finds the chunks that turn the parts on a page into other parts. Pure. */
import type { Change, Chunk, Part } from './message.ts';
import { defined, isBlock, isEqual, isTool, lastStepOf, pick } from './message.ts';
import { canBecome, toolChunks } from './tool-parts.ts';

/** A part on the page. A text or a reasoning has a `blockId` while deltas can extend it. */
interface Shown {
  readonly part: Part;
  readonly blockId?: string | undefined;
}

/** The new parts for those on the page that can't be removed, and the parts that follow. */
interface Pairing {
  readonly paired: readonly (Part | undefined)[];
  readonly rest: readonly Part[];
}

/**
 * The parts that a page has of the assistant's message. A page can remove only the parts of its last step, so those of
 * earlier steps are paired with equal new ones, in any order.
 */
export class Page {
  private shown: Shown[];
  /** Whether the page may have more than the new parts, which then must not replace what it has. */
  private isAhead: boolean;
  /** Whether the page has got the last update. */
  private isCurrent = false;
  /** The index at which the parts of the page's last step begin. */
  private lastStep: number;

  constructor(parts: readonly Part[]) {
    this.shown = parts.map((part) => ({ part }));
    this.isAhead = parts.length > 0;
    this.lastStep = lastStepOf(parts);
  }

  /** Call when the message starts over, as in a new attempt. */
  rewind(): void {
    this.isAhead = true;
  }

  /** Updates the page, unless it is still ahead of the parts. */
  update(parts: readonly Part[]): Chunk[] {
    const pairing = this.pair(parts, false);
    this.isCurrent = !pairing.paired.includes(undefined) && !(this.isAhead && this.isAheadOf(pairing));
    return this.isCurrent ? this.apply(pairing) : [];
  }

  /**
   * Like {@link update}, but reads only the changes since the last update. Returns undefined if they are not enough.
   *
   * @param maxParts the message has at most that many parts
   */
  patch(changes: readonly Change[], maxParts: number): Chunk[] | undefined {
    if (!this.isCurrent) return this.staysAhead(changes, maxParts) ? [] : undefined;
    const indexes = changes.map((change) => this.indexFor(change));
    if (indexes.includes(-1)) return undefined;
    return changes.flatMap(({ to, delta }, at) =>
      delta === '' ? this.change(indexes[at]!, to) : this.extend(indexes[at]!, to, delta),
    );
  }

  /** Updates the page for the last time; undefined if it has text or tool calls that it can't remove. */
  finish(parts: readonly Part[]): Chunk[] | undefined {
    const pairing = this.pair(parts, true);
    const isStale = ({ part }: Shown, index: number): boolean =>
      index < pairing.paired.length && pairing.paired[index] === undefined && (isBlock(part) || isTool(part));
    return this.shown.some(isStale) ? undefined : this.apply(pairing);
  }

  private staysAhead(changes: readonly Change[], maxParts: number): boolean {
    if (maxParts < this.lastStep) return true;
    const isShown = ({ index, to }: Change): boolean => precedes(to, this.shown[index]?.part);
    return this.isAhead && maxParts < this.shown.length && changes.every(isShown);
  }

  /** Where the page can make a change, or -1. Approvals may have moved the part to a higher index. */
  private indexFor({ index, from, to, delta }: Change): number {
    if (from === undefined) return this.shown.length;
    for (let at = index; at < this.shown.length; at++) {
      const one = this.shown[at]!;
      if (one.part !== from) continue;
      const isInLastStep = at >= this.lastStep;
      const isOpen = one.blockId !== undefined || (isInLastStep && from.state === 'input-streaming');
      return (delta === '' ? canChange(one, to, isInLastStep) : isOpen) ? at : -1;
    }
    return -1;
  }

  /** Like {@link change}, without comparing the texts. */
  private extend(index: number, to: Part, delta: string): Chunk[] {
    const { blockId } = this.shown[index]!;
    this.shown[index] = { part: to, blockId };
    return isTool(to)
      ? [{ type: 'tool-input-delta', toolCallId: to.toolCallId, inputTextDelta: delta }]
      : [{ type: `${to.type}-delta`, id: blockId, delta }];
  }

  private pair(parts: readonly Part[], isLast: boolean): Pairing {
    const fixed = this.shown.slice(0, this.lastStep);
    const changed = fixed.findIndex(({ part }, index) => part !== parts[index]);
    const unchanged = changed < 0 ? fixed.length : changed;
    const rest = parts.slice(unchanged);
    const take = (index: number): Part | undefined => (index < 0 ? undefined : rest.splice(index, 1)[0]);
    const others = fixed
      .slice(unchanged)
      .map(
        (one) =>
          take(rest.findIndex((part) => canChange(one, part, false))) ??
          take(rest.findIndex((part) => isAlike(one.part, part, isLast))),
      );
    return { paired: [...parts.slice(0, unchanged), ...others], rest };
  }

  private isAheadOf({ paired, rest }: Pairing): boolean {
    const lastStep = this.shown.slice(paired.length).map(({ part }) => part);
    return rest.every((part, index) => precedes(part, lastStep[index])) && !isEqual(rest, lastStep);
  }

  private apply({ paired, rest }: Pairing): Chunk[] {
    this.isAhead = false;
    const chunks = paired.flatMap((part, index) => (part ? this.changeFixed(index, part) : []));
    const stays = (one: Shown, index: number): boolean =>
      index < rest.length && canChange(one, rest[index]!, true);
    if (!this.shown.slice(paired.length).every(stays)) {
      chunks.push({ type: 'reset-step' });
      this.shown = this.shown.slice(0, paired.length).map(({ part }) => ({ part }));
    }
    return chunks.concat(rest.flatMap((part, index) => this.change(paired.length + index, part)));
  }

  /** Data can be updated by the id that the page has, which an earlier attempt may have chosen. */
  private changeFixed(index: number, to: Part): Chunk[] {
    const one = this.shown[index]!;
    const { id } = one.part;
    const part = isData(to) && id !== undefined && id !== to.id ? { ...to, id } : to;
    return canChange(one, part, false) ? this.change(index, part) : [];
  }

  private change(index: number, to: Part): Chunk[] {
    const one = this.shown[index];
    if (one?.part === to) return [];
    const blockId = one ? one.blockId : this.newBlockId(to, index);
    this.shown[index] = { part: to, blockId: to.state === 'streaming' ? blockId : undefined };
    if (isEqual(one?.part, to)) return [];
    if (isTool(to)) return toolChunks(one?.part, to);
    if (isBlock(to)) return blockChunks(one?.part, to, blockId!);
    if (to.type !== 'step-start') return [to];
    this.lastStep = index + 1;
    return [{ type: 'start-step' }];
  }

  /** A page keeps the id of a reasoning. */
  private newBlockId({ id }: Part, index: number): string {
    return id === undefined || this.shown.some(({ blockId }) => blockId === id) ? `#${index}` : id;
  }
}

function precedes(part: Part, later: Part | undefined): boolean {
  return later !== undefined && canChange({ part, blockId: '' }, later, true);
}

function canChange({ part: from, blockId }: Shown, to: Part, isInLastStep: boolean): boolean {
  if (from === to) return true;
  if (from.type !== to.type) return false;
  if (isEqual(from, to)) return true;
  // For an earlier step, the chunks of a call's input would add a second part.
  if (isTool(to)) return canBecome(from, to) && (isInLastStep || from.state !== 'input-streaming');
  if (!isBlock(to)) return isData(to) && from.id !== undefined && from.id === to.id;
  const isOpen = blockId !== undefined && from.state === 'streaming';
  return isOpen && from.id === to.id && typeof to.text === 'string' && to.text.startsWith(from.text!);
}

/** Whether a part that the page can't change may stand for the other one. Data may have new ids and times in each run. */
function isAlike(from: Part, to: Part, isLast: boolean): boolean {
  if (from.type !== to.type) return false;
  if (isTool(to))
    return (
      isLast &&
      from.toolCallId === to.toolCallId &&
      isEqual(from['input'], to['input']) &&
      (from.state !== 'input-streaming' || to.state === from.state)
    );
  return !isBlock(to) || from.text === to.text;
}

function isData({ type }: Part): boolean {
  return type.startsWith('data-');
}

function blockChunks(from: Part | undefined, to: Part, id: string): Chunk[] {
  const { type, providerMetadata } = to;
  const delta = to.text!.slice(from?.text?.length);
  const end = { type: `${type}-end`, id, ...pick(to, 'providerMetadata', 'citations') };
  return [
    ...(from ? [] : [defined({ type: `${type}-start`, id, providerMetadata })]),
    ...(delta === '' ? [] : [{ type: `${type}-delta`, id, delta }]),
    ...(to.state === 'done' ? [end] : []),
  ];
}
