/** What the operations act on. */
export interface A2aSubject {
  readonly taskId: string;
  /** The URL of a receiver of push notifications. */
  readonly webhook: string;
}

/** The name of an operation in A2A 1.0. */
export type A2aOperation = keyof ReturnType<typeof requestsFor>;

/** The requests of each operation: the route of REST, and the parameters in 1.0 and in 0.3. */
export function requestsFor({ taskId, webhook: url }: A2aSubject) {
  const send = {
    params: {
      message: { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'hi' }] },
      configuration: { returnImmediately: true },
    },
    legacy: {
      message: { messageId: 'm', role: 'user', parts: [{ kind: 'text', text: 'hi' }] },
      configuration: { blocking: false },
    },
  };
  const task = { params: { id: taskId }, legacy: { id: taskId } };
  const config = { params: { taskId, id: 'c' }, legacy: { id: taskId, pushNotificationConfigId: 'c' } };
  const configs = `tasks/${taskId}/pushNotificationConfigs`;
  return {
    SendMessage: { rest: 'POST message:send', ...send },
    SendStreamingMessage: { rest: 'POST message:stream', ...send },
    ListTasks: { rest: 'GET tasks', params: {}, legacy: undefined },
    GetTask: { rest: `GET tasks/${taskId}`, ...task },
    CancelTask: { rest: `POST tasks/${taskId}:cancel`, ...task },
    SubscribeToTask: { rest: `GET tasks/${taskId}:subscribe`, ...task },
    CreateTaskPushNotificationConfig: {
      rest: `POST ${configs}`,
      params: { taskId, id: 'c', url },
      legacy: { taskId, pushNotificationConfig: { id: 'c', url } },
    },
    GetTaskPushNotificationConfig: { rest: `GET ${configs}/c`, ...config },
    ListTaskPushNotificationConfigs: { rest: `GET ${configs}`, params: { taskId }, legacy: { id: taskId } },
    DeleteTaskPushNotificationConfig: { rest: `DELETE ${configs}/c`, ...config },
    GetExtendedAgentCard: { rest: 'GET extendedAgentCard', params: {}, legacy: {} },
  };
}

/** The types of requests that are not named after their operation. */
export const REQUEST_TYPES: Readonly<Record<string, string>> = {
  SendStreamingMessage: 'SendMessageRequest',
  CreateTaskPushNotificationConfig: 'TaskPushNotificationConfig',
};
