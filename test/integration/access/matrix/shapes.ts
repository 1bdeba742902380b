import type { DescMessage } from '@bufbuild/protobuf';

/** The fields of a protobuf message or of an OpenAPI object, each with the shape of its value or its elements. */
export interface Shape {
  readonly name: string;
  readonly fields: Map<string, Shape | undefined>;
}

const messages = new Map<DescMessage, Shape>();

/** The shape of a message in ProtoJSON. The well-known types have none. */
export function messageShape(message: DescMessage | undefined): Shape | undefined {
  if (!message || message.typeName.startsWith('google.')) return undefined;
  const known = messages.get(message);
  if (known) return known;
  const shape: Shape = { name: message.typeName.replace('agenthub.v1.', ''), fields: new Map() };
  messages.set(message, shape);
  for (const field of message.fields)
    shape.fields.set(field.name, field.fieldKind === 'map' ? undefined : messageShape(field.message));
  return shape;
}

/** The given shapes, and all that they contain. */
export function reachable(roots: readonly (Shape | undefined)[]): Shape[] {
  const found = new Set(roots);
  for (const shape of found) for (const inner of shape?.fields.values() ?? []) found.add(inner);
  return [...found].filter((shape) => shape !== undefined);
}

type Json = ReturnType<typeof JSON.parse>;

/** The shapes of the responses in an OpenAPI document. An object without a name is named after its first place. */
export class OpenApiShapes {
  /** Operations such as `GET /v1/caller`, with the shapes of their JSON responses by status. */
  readonly operations = new Map<string, Map<string, Shape | undefined>>();
  /** The named schemas, which include those of server-sent events. */
  readonly components = new Map<string, Shape | undefined>();
  readonly #schemas: Json;
  readonly #byFields = new Map<string, Shape>();

  constructor({ paths, components }: Json) {
    this.#schemas = components.schemas;
    for (const name of Object.keys(this.#schemas).filter((one) => !/(Request|CardContent)$/.test(one)))
      this.components.set(name, this.#shapeOf(this.#schemas[name], name));
    for (const [path, methods] of Object.entries<Json>(paths))
      for (const [method, { operationId, responses }] of Object.entries<Json>(methods)) {
        const shapes = Object.entries<Json>(responses).map(
          ([status, { content }]) =>
            [
              status,
              this.#shapeOf(content?.['application/json']?.schema, `${operationId}${status}`),
            ] as const,
        );
        this.operations.set(`${method.toUpperCase()} ${path}`, new Map(shapes));
      }
  }

  /** The shape of a response by its status, or of a server-sent event by its name. */
  of(operation: string, statusOrEvent: string): Shape | undefined {
    const responses = this.operations.get(operation);
    if (!responses) return undefined;
    if (Number(statusOrEvent) >= 400) return this.components.get('Problem');
    if (/^\d*$/.test(statusOrEvent)) return responses.get(statusOrEvent);
    const name = statusOrEvent.replaceAll(/(?:^|_)(.)/g, (_, initial: string) => initial.toUpperCase());
    return this.components.get(`${name}Event`) ?? { name, fields: new Map() };
  }

  #shapeOf(schema: Json, place: string): Shape | undefined {
    if (schema?.items) return this.#shapeOf(schema.items, place);
    const name = schema?.$ref?.split('/').at(-1);
    if (name) return this.#shapeOf(this.#schemas[name], name);
    const properties = Object.entries<Json>(this.#propertiesOf(schema));
    if (properties.length === 0) return undefined;
    const isNamed = place in this.#schemas;
    const key = isNamed ? place : properties.map(([field]) => field).join();
    return this.#byFields.getOrInsertComputed(key, () => ({
      name: `http.${place}`,
      fields: new Map(properties.map(([field, inner]) => [field, this.#shapeOf(inner, `${place}.${field}`)])),
    }));
  }

  #propertiesOf(schema: Json): Json {
    if (schema?.$ref) return this.#propertiesOf(this.#schemas[schema.$ref.split('/').at(-1)]);
    const parts: Json[] = schema?.oneOf ?? schema?.anyOf ?? schema?.allOf ?? [];
    return Object.assign({}, schema?.properties, ...parts.map((part) => this.#propertiesOf(part)));
  }
}
