const CONTROL_CHARACTER = /[^\P{Cc}\t\n\r]/u;

/**
 * The payload of a task or a result as text; undefined if its type or its bytes say that it is none.
 *
 * @param isTruncated whether the payload may end within a character
 */
export function payloadText(
  { payload, contentType }: { readonly payload: Uint8Array; readonly contentType: string },
  isTruncated = false,
): string | undefined {
  const kind = mediaKind(contentType);
  if (kind === 'data') return undefined;
  try {
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
    const text = decoder.decode(payload, { stream: isTruncated });
    return kind === 'unknown' && CONTROL_CHARACTER.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}

/** What a media type says about a content. `curl --data` sends any text as a form, so that type says nothing. */
export function mediaKind(contentType: string): 'json' | 'text' | 'data' | 'unknown' {
  const essence = contentType.split(';', 1)[0]!.trim().toLowerCase();
  if (essence === 'application/json' || essence.endsWith('+json')) return 'json';
  if (essence.startsWith('text/')) return 'text';
  return essence === '' || essence === 'application/x-www-form-urlencoded' ? 'unknown' : 'data';
}
