import type { Artifact, Part } from '@a2a-js/sdk';
import { artifactOf } from './messages.ts';
import { mergeInto } from './metadata.ts';
import { textPart } from './parts.ts';
import type { ArtifactUpdate } from './worker-response.ts';

/** The artifacts of a task. The changes since the last commit can be undone, because a retry repeats them. */
export class Artifacts {
  readonly #current = new Map<string, Artifact>();
  /** Each changed artifact as it was at the last commit; undefined if it is new. */
  readonly #committed = new Map<string, Artifact | undefined>();

  /** All artifacts, in the order of their creation. Later changes don't affect the result. */
  list(): Artifact[] {
    return Array.from(this.#current.values(), copyOf);
  }

  /** A copy of an artifact, if it exists. */
  get(artifactId: string): Artifact | undefined {
    const artifact = this.#current.get(artifactId);
    return artifact && copyOf(artifact);
  }

  /** Applies an update, and returns it as clients must get it: they drop parts that are appended to an unknown artifact. */
  apply(update: ArtifactUpdate): ArtifactUpdate {
    const { artifact } = update;
    const known = this.#change(artifact.artifactId);
    if (!known || !update.append) {
      this.#current.set(artifact.artifactId, copyOf(artifact));
      return { ...update, append: false };
    }
    for (const part of artifact.parts) known.parts.push(part);
    known.name = artifact.name || known.name;
    known.description = artifact.description || known.description;
    if (artifact.metadata) known.metadata = mergeInto(known.metadata, artifact.metadata);
    return update;
  }

  /** Appends a plain chunk. Consecutive texts are stored as one part. */
  appendChunk(artifactId: string, part: Part): ArtifactUpdate {
    const update = {
      artifact: artifactOf(artifactId, part),
      append: true,
      lastChunk: false,
      metadata: undefined,
    };
    const parts = this.#change(artifactId)?.parts;
    const [last, next] = [plainText(parts?.at(-1)), plainText(part)];
    if (!parts || last === undefined || next === undefined) return this.apply(update);
    parts[parts.length - 1] = textPart(last + next);
    return update;
  }

  /** Keeps the changes so far. */
  commit(): void {
    this.#committed.clear();
  }

  /** Undoes the changes since the last commit. A2A can't delete an artifact, so the updates empty the new ones. */
  rollBack(): ArtifactUpdate[] {
    const updates = Array.from(this.#committed, ([artifactId, before]) => {
      if (before) this.#current.set(artifactId, copyOf(before));
      else this.#current.delete(artifactId);
      const artifact = before ?? artifactOf(artifactId, textPart(''));
      return { artifact, append: false, lastChunk: false, metadata: undefined };
    });
    this.commit();
    return updates;
  }

  #change(artifactId: string): Artifact | undefined {
    const known = this.#current.get(artifactId);
    if (!this.#committed.has(artifactId)) this.#committed.set(artifactId, known && copyOf(known));
    return known;
  }
}

/** The text of a part that has nothing else. */
export function plainText(part: Part | undefined): string | undefined {
  return part?.content?.$case === 'text' && part.mediaType === '' ? part.content.value : undefined;
}

function copyOf(artifact: Artifact): Artifact {
  return { ...artifact, parts: [...artifact.parts], metadata: artifact.metadata && { ...artifact.metadata } };
}
