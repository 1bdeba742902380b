import { crc32 } from 'node:zlib';
import type { Artifact, Part } from '@a2a-js/sdk';
import { Artifacts } from '../wire/a2a/artifacts.ts';
import type { ArtifactUpdate } from '../wire/a2a/worker-response.ts';

/** Identifies the content of an artifact: its length, in which a part other than text counts as 1, and its checksum. */
export type Fingerprint = readonly [length: number, checksum: number];

/** An update to pass on, and those of its parts that the caller has not seen. */
export interface ArtifactChange {
  readonly update: ArtifactUpdate;
  readonly newParts: readonly Part[];
  /** Whether those parts replace what the caller has of the artifact, instead of continuing it. */
  readonly replaces: boolean;
}

/**
 * The artifacts of the server's task, and how much of each the caller has. A snapshot repeats all artifacts, so only
 * the difference is passed on. Text is compared by characters, because servers may join or split its parts.
 */
export class ArtifactTracker {
  readonly #artifacts = new Artifacts();
  readonly #passedOn: Map<string, Fingerprint>;
  readonly #withheld = new Set<string>();

  /** @param passedOn the {@link fingerprints} at the last question */
  constructor(passedOn: readonly (readonly [string, Fingerprint])[] = []) {
    this.#passedOn = new Map(passedOn);
  }

  /** All artifacts, whole. */
  all(): Artifact[] {
    return this.#artifacts.list();
  }

  /** The artifacts that were given to {@link withhold}, whole. */
  withheld(): Artifact[] {
    return this.all().filter(({ artifactId }) => this.#withheld.has(artifactId));
  }

  /** What the caller has, by artifact id. */
  fingerprints(): [string, Fingerprint][] {
    return [...this.#passedOn];
  }

  /** Records that an artifact could not be passed on. It causes no more changes. */
  withhold(artifactId: string): void {
    this.#withheld.add(artifactId);
    this.#passedOn.delete(artifactId);
  }

  /** Applies an event of a stream. */
  update(update: ArtifactUpdate): ArtifactChange | undefined {
    const { artifactId, parts } = update.artifact;
    this.#artifacts.apply(update);
    if (this.#withheld.has(artifactId)) return undefined;
    const before = this.#passedOn.get(artifactId) ?? EMPTY;
    this.#passedOn.set(artifactId, extended(update.append ? before : EMPTY, parts));
    const added = update.append ? parts : partsAfter(before, parts);
    return { update, newParts: added ?? parts, replaces: added === undefined };
  }

  /** Applies an artifact of a snapshot. Undefined if the caller has all of it. */
  snapshot(artifact: Artifact, lastChunk: boolean): ArtifactChange | undefined {
    const before = this.#passedOn.get(artifact.artifactId);
    const change = this.update({ artifact, append: false, lastChunk, metadata: undefined });
    const parts = before && partsAfter(before, artifact.parts);
    if (!change || !parts) return change;
    if (parts.length === 0) return undefined;
    return { ...change, update: { ...change.update, artifact: { ...artifact, parts }, append: true } };
  }
}

const EMPTY: Fingerprint = [0, 0];

function extended([length, checksum]: Fingerprint, parts: readonly Part[]): Fingerprint {
  for (const { content } of parts) {
    const isText = content?.$case === 'text';
    const bytes =
      content?.$case === 'raw'
        ? content.value
        : isText
          ? Buffer.from(content.value, 'utf16le')
          : JSON.stringify(content ?? null);
    length += isText ? content.value.length : 1;
    if (bytes.length > 0) checksum = crc32(bytes, checksum);
  }
  return [length, checksum];
}

/** The parts that follow the content with the fingerprint; undefined if they begin with other content. */
function partsAfter([length, checksum]: Fingerprint, parts: readonly Part[]): Part[] | undefined {
  let seen = EMPTY;
  const rest: Part[] = [];
  for (const part of parts) {
    const missing = length - seen[0];
    if (part.content?.$case !== 'text') {
      if (missing > 0) seen = extended(seen, [part]);
      else rest.push(part);
      continue;
    }
    const { value } = part.content;
    seen = extended(seen, [withText(part, value.slice(0, missing))]);
    if (value.length > missing) rest.push(withText(part, value.slice(missing)));
  }
  return seen[0] === length && seen[1] === checksum ? rest : undefined;
}

function withText(part: Part, value: string): Part {
  return { ...part, content: { $case: 'text', value } };
}
