import { isUtf8 } from 'node:buffer';
import type { ContentBlock } from '@modelcontextprotocol/server';

/** The largest image or sound in a tool result. Anthropic's API refuses an image of more than 5 MiB in base64. */
export const MAX_MEDIA_BYTES = (5 * 1024 * 1024 * 3) / 4;

/** The image formats that all models accept, by their first bytes in hexadecimal. */
const IMAGE_SIGNATURES = Object.entries({
  'image/png': /^89504e47/,
  'image/jpeg': /^ffd8ff/,
  'image/gif': /^474946383[79]61/,
  'image/webp': /^52494646.{8}57454250/,
});

/**
 * An image or a sound as a block; undefined for other bytes. The format of an image is taken from its bytes, because an
 * unknown or a wrong media type makes a model's API refuse every later request of the conversation.
 */
export function mediaBlockOf(bytes: Buffer, contentType: string): ContentBlock | undefined {
  if (bytes.length > MAX_MEDIA_BYTES || isUtf8(bytes)) return undefined;
  const start = bytes.toString('hex', 0, 12);
  const [imageType] = IMAGE_SIGNATURES.find(([, signature]) => signature.test(start)) ?? [];
  if (imageType !== undefined) return { type: 'image', data: bytes.toString('base64'), mimeType: imageType };
  if (!contentType.startsWith('audio/')) return undefined;
  return { type: 'audio', data: bytes.toString('base64'), mimeType: contentType };
}
