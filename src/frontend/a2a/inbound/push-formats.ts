import { StreamResponse } from '@a2a-js/sdk';
import { V03PushNotificationSerializer } from '@a2a-js/sdk/compat/v0_3/server';
import type { Notification, WebhookFormat } from '../../../api/webhooks/format.ts';
import { A2A_MEDIA_TYPE } from '../../../wire/a2a/media-type.ts';
import { TaskFold } from '../../../wire/a2a/task-fold.ts';
import { originOf } from '../../../wire/a2a/task-origin.ts';

/** The key in the metadata of each notification that names the task's namespace. Strict parsers refuse another field. */
const NAMESPACE_KEY = 'agenthub.namespace';

/** The push notifications of A2A 1.0: each update that a stream would have. */
export const pushFormat = formatOf((updates, _fold, namespace) =>
  updates.map((update) => ({
    contentType: A2A_MEDIA_TYPE,
    body: () => JSON.stringify(StreamResponse.toJSON(withNamespace(update, namespace))),
  })),
);

/** The push notifications of A2A 0.3: the whole task, and therefore not for each chunk of an artifact. */
export const legacyPushFormat = formatOf((updates, fold, namespace): Notification[] => {
  if (updates.every(({ payload }) => payload?.$case === 'artifactUpdate')) return [];
  const body = (): string =>
    new V03PushNotificationSerializer().serialize(withNamespace(fold.asResponse(), namespace)).body;
  return [{ contentType: 'application/json', body }];
});

type Encoder = (updates: StreamResponse[], fold: TaskFold, namespace: string) => Notification[];

/** A configuration that is added to a task with events begins with a snapshot, as a subscription does. */
function formatOf(encode: Encoder): WebhookFormat {
  return ({ task, namespace, knownEvents }) => {
    const fold = new TaskFold(originOf(task));
    return (event, number) => {
      const updates = fold.apply(event);
      if (number > knownEvents) return encode(updates, fold, namespace);
      const isCurrent = number === knownEvents || event.event.case === 'end';
      return isCurrent ? encode([fold.asResponse()], fold, namespace) : [];
    };
  };
}

/** Overwrites any value that the worker has given that key. */
function withNamespace({ payload }: StreamResponse, namespace: string): StreamResponse {
  const { $case, value } = payload!;
  const metadata = { ...value.metadata, [NAMESPACE_KEY]: namespace };
  return { payload: { $case, value: { ...value, metadata } } } as StreamResponse;
}
