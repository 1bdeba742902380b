import type { Member } from './cluster.ts';
import type { FailureDetector } from './failure-detector.ts';
import type { MetadataCache } from './metadata-cache.ts';

/** How long a broker without heartbeats still limits the feature level, in milliseconds. A host can reboot in that time. */
export const LEVEL_HOLD_MS = 300_000;

/**
 * The brokers that limit the feature level. A rise can't be undone, so they include dead brokers that may return.
 * Every broker tracks them, because any may become the coordinator.
 */
export class LevelHolds {
  private readonly known = new Map<string, { readonly member: Member; deadMs: number }>();
  private readonly documents: Pick<MetadataCache, 'members'>;
  private readonly detector: Pick<FailureDetector, 'isLive' | 'hasLeft'>;

  constructor(documents: LevelHolds['documents'], detector: LevelHolds['detector']) {
    this.documents = documents;
    this.detector = detector;
  }

  /** Call when the document of a broker has changed. */
  observe(broker: string): void {
    const member = this.documents.members.get(broker)?.member;
    if (member) this.known.set(broker, { member, deadMs: 0 });
  }

  /** Counts time in which this broker would have received the heartbeats of the others. */
  advance(ms: number): void {
    for (const [id, entry] of this.known) {
      entry.deadMs = this.detector.isLive(id) ? 0 : entry.deadMs + ms;
      if (entry.deadMs >= LEVEL_HOLD_MS) this.known.delete(id);
    }
  }

  /** The brokers that are live or may return, with or without a document. */
  holders(): Member[] {
    const { detector } = this;
    const members = [...this.known.values()].map(({ member }) => member);
    const isReplaced = ({ address, joinedAt }: Member): boolean =>
      address !== '' && members.some((other) => other.address === address && other.joinedAt > joinedAt);
    return members.filter(
      (member) => detector.isLive(member.id) || !(detector.hasLeft(member.id) || isReplaced(member)),
    );
  }
}
