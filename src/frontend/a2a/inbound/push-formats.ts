import { StreamResponse } from '@a2a-js/sdk';
import { V03PushNotificationSerializer } from '@a2a-js/sdk/compat/v0_3/server';
import type { Notification, WebhookFormat } from '../../../api/webhooks/format.ts';
import { A2A_MEDIA_TYPE } from '../mapping/media-type.ts';
import { TaskFold } from '../mapping/task-fold.ts';
import { originOf } from '../mapping/task-origin.ts';

/** The push notifications of A2A 1.0: each update that a stream would have. */
export const pushFormat = formatOf((updates) =>
  updates.map((update) => ({
    contentType: A2A_MEDIA_TYPE,
    body: () => JSON.stringify(StreamResponse.toJSON(update)),
  })),
);

/** The push notifications of A2A 0.3: the whole task, and therefore not for each chunk of an artifact. */
export const legacyPushFormat = formatOf((updates, fold): Notification[] => {
  if (updates.every(({ payload }) => payload?.$case === 'artifactUpdate')) return [];
  const body = (): string => new V03PushNotificationSerializer().serialize(snapshotOf(fold)).body;
  return [{ contentType: 'application/json', body }];
});

/** A configuration that is added to a task with events begins with a snapshot, as a subscription does. */
function formatOf(encode: (updates: StreamResponse[], fold: TaskFold) => Notification[]): WebhookFormat {
  return (task, knownEvents) => {
    const fold = new TaskFold(originOf(task));
    return (event, number) => {
      const updates = fold.apply(event);
      if (number > knownEvents) return encode(updates, fold);
      return number === knownEvents || event.event.case === 'end' ? encode([snapshotOf(fold)], fold) : [];
    };
  };
}

function snapshotOf(fold: TaskFold): StreamResponse {
  return { payload: { $case: 'task', value: fold.snapshot() } };
}
