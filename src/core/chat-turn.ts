/** How the chat routes of the SDKs mark their tasks. */

/** The id of a turn, which begins with its conversation. */
export const TURN_ID = /^(chat-[0-9a-f]{32})-[0-9a-f]{32}$/;

/** Has the user's id, unless the back end sets this header itself. Other tasks of the user may have it too. */
export const USER_HEADER = 'user';

/** Has the user's id, and is only on turns. A stored turn may lack it. */
export const CHAT_USER_HEADER = 'agenthub-chat-user';

/** Has the chat's id, on the turns of a route with the option `parts`. */
export const CHAT_ID_HEADER = 'agenthub-chat-id';

/** Has the id of the turn that was unfinished when a route with the option `parts` published this one. */
export const PREVIOUS_HEADER = 'agenthub-chat-previous';

/**
 * The bytes of a turn's payload that the history omits, as `<start>-<end>` with an exclusive end. The value `1`
 * is no range, and has no effect.
 */
export const TRANSCRIPT_HEADER = 'agenthub-chat-transcript';
