/** Without a scheme, a capability in a region looks the same: `type:ocr@eu-west`. */
const LOGIN = /(?<=:\/\/)[^\s/",@]+@|(?<![^\s/",@])(?!type:)[^\s/",:@]+:[^\s/",@]+@/g;

/** Hides user and password in addresses such as `nats://joe:secret@host:4222`, for logs and messages. */
export function redactUrl(text: string): string {
  return text.replace(LOGIN, '(hidden)@');
}

/** Turns `host:port` into an HTTP URL, and leaves an HTTP or HTTPS URL unchanged. */
export function withHttpScheme(address: string): string {
  return /^https?:\/\//i.test(address) ? address : `http://${address}`;
}
