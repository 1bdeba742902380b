import type { Artifact, Message, Part } from '@a2a-js/sdk';
import { StreamResponse, TaskState } from '@a2a-js/sdk';
import type { TaskContext } from '../client/index.ts';
import { isTerminal } from '../wire/a2a/messages.ts';
import { textPart } from '../wire/a2a/parts.ts';
import type { ArtifactUpdate } from '../wire/a2a/worker-response.ts';
import type { ArtifactChange, ArtifactTracker } from './artifact-tracker.ts';
import type { Replies, StatusUpdate } from './replies.ts';
import { emitIfFits, halvesOf } from './replies.ts';

/** Replies to an A2A task: chunks, questions and the result are `StreamResponse`s. */
export class A2aReplies implements Replies {
  readonly #context: Pick<TaskContext, 'emit'>;

  constructor(context: Pick<TaskContext, 'emit'>) {
    this.#context = context;
  }

  accepts(): boolean {
    return true;
  }

  async artifact({ update }: ArtifactChange): Promise<boolean> {
    if (update.artifact.parts.length > 0) return this.#emitArtifact(update);
    // Some servers end an artifact with an update that has no part, which the protocol does not allow.
    return !update.lastChunk || this.#emitArtifact(withParts(update, [textPart('')]));
  }

  async status(update: StatusUpdate): Promise<void> {
    const state = isTerminal(update.status.state) ? update.status.state : TaskState.TASK_STATE_WORKING;
    if (await emitIfFits(this.#context, statusResponse({ ...update, status: { ...update.status, state } })))
      return;
    await this.#context.emit(
      statusResponse({ status: { state, message: undefined, timestamp: undefined }, metadata: undefined }),
    );
  }

  question(update: StatusUpdate): unknown {
    return statusResponse(update);
  }

  result(end: StatusUpdate | Message, tracker: ArtifactTracker): Promise<unknown> {
    return Promise.resolve(finalResponse(end, tracker.withheld()));
  }

  /** An update that is too large is split between its parts, or within its text. */
  async #emitArtifact(update: ArtifactUpdate): Promise<boolean> {
    if (
      await emitIfFits(
        this.#context,
        responseOf({ $case: 'artifactUpdate', value: { ...update, ...NO_IDS } }),
      )
    )
      return true;
    const halves = halvesOfParts(update.artifact.parts);
    return (
      halves !== undefined &&
      (await this.#emitArtifact({ ...withParts(update, halves[0]), lastChunk: false })) &&
      this.#emitArtifact({ ...withParts(update, halves[1]), append: true })
    );
  }
}

const NO_IDS = { taskId: '', contextId: '' };
/** If a shorter text does not fit, its metadata is too large, and each piece would repeat that. */
const MIN_SPLIT_CHARS = 128;

function halvesOfParts(parts: readonly Part[]): [Part[], Part[]] | undefined {
  if (parts.length > 1) return [parts.slice(0, parts.length >> 1), parts.slice(parts.length >> 1)];
  const part = parts[0]!;
  if (part.content?.$case !== 'text' || part.content.value.length < MIN_SPLIT_CHARS) return undefined;
  const piece = (value: string): Part[] => [{ ...part, content: { $case: 'text', value } }];
  const [first, second] = halvesOf(part.content.value);
  return [piece(first), piece(second)];
}

function withParts(update: ArtifactUpdate, parts: Part[]): ArtifactUpdate {
  return { ...update, artifact: { ...update.artifact, parts } };
}

/** @param artifacts those that were too large for chunks */
function finalResponse(end: StatusUpdate | Message, artifacts: Artifact[]): unknown {
  if (artifacts.length === 0)
    return 'status' in end ? statusResponse(end) : responseOf({ $case: 'message', value: end });
  const status =
    'status' in end
      ? end.status
      : { state: TaskState.TASK_STATE_COMPLETED, message: end, timestamp: undefined };
  const task = { id: '', contextId: '', status, artifacts, history: [], metadata: undefined };
  return responseOf({ $case: 'task', value: task });
}

function statusResponse(update: StatusUpdate): unknown {
  return responseOf({ $case: 'statusUpdate', value: { ...update, ...NO_IDS } });
}

function responseOf(payload: StreamResponse['payload']): unknown {
  return StreamResponse.toJSON({ payload });
}
