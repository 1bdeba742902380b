/** The content type of a task whose payload is an A2A `SendMessageRequest`, and whose worker may answer in A2A. */
export const A2A_MEDIA_TYPE = 'application/a2a+json';

/** The headers of a task that an A2A message has created. */
export const A2aHeader = {
  messageId: 'a2a-message-id',
  /** The URIs of the extensions that the caller has requested, separated by commas. */
  extensions: 'a2a-extensions',
  /** For a plain payload: the request as JSON without the content of its part, if it has metadata, a file name or a media type. */
  request: 'a2a-request',
} as const;
