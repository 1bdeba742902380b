import type { Artifact, Message, Part, TaskArtifactUpdateEvent, TaskStatus } from '@a2a-js/sdk';
import { StreamResponse } from '@a2a-js/sdk';
import { documentIn } from './documents.ts';

/** What a worker has said in A2A. */
export interface WorkerResponse {
  readonly updates: readonly ArtifactUpdate[];
  readonly status?: TaskStatus | undefined;
  readonly message?: Message | undefined;
  /** The metadata of a status update. */
  readonly metadata?: Record<string, unknown> | undefined;
  readonly taskMetadata?: Record<string, unknown> | undefined;
}

/** A change of an artifact, without the ids of its task and its context. */
export type ArtifactUpdate = Pick<TaskArtifactUpdateEvent, 'append' | 'lastChunk' | 'metadata'> & {
  readonly artifact: Artifact;
};

/** Reads a worker's JSON as a `StreamResponse`. Undefined if it is none, so that it is passed on as plain content. */
export function workerResponseIn(json: string): WorkerResponse | undefined {
  const payload = documentIn(json, decode)?.payload;
  switch (payload?.$case) {
    case 'message':
      return hasParts(payload.value) ? { updates: [], message: payload.value } : undefined;
    case 'statusUpdate': {
      const { status, metadata } = payload.value;
      return isStatus(status) ? { updates: [], status, metadata } : undefined;
    }
    case 'artifactUpdate': {
      const { artifact, append, lastChunk, metadata } = payload.value;
      return isArtifact(artifact) ? { updates: [{ artifact, append, lastChunk, metadata }] } : undefined;
    }
    case 'task': {
      const { status, artifacts, metadata: taskMetadata } = payload.value;
      const isValid = status === undefined ? artifacts.length > 0 : isStatus(status);
      if (!isValid || !artifacts.every(isArtifact)) return undefined;
      const whole = { append: false, lastChunk: false, metadata: undefined };
      return { updates: artifacts.map((artifact) => ({ artifact, ...whole })), status, taskMetadata };
    }
    case undefined:
      return undefined;
  }
}

function decode(value: object): StreamResponse | undefined {
  return Object.keys(value).length === 1 ? StreamResponse.fromJSON(value) : undefined;
}

function isStatus(status: TaskStatus | undefined): status is TaskStatus {
  return status !== undefined && Number(status.state) > 0;
}

function isArtifact(artifact: Artifact | undefined): artifact is Artifact {
  return artifact !== undefined && artifact.artifactId !== '' && hasParts(artifact);
}

function hasParts({ parts }: { readonly parts: readonly Part[] }): boolean {
  return parts.length > 0 && parts.every(({ content }) => content !== undefined);
}
