import type { KubeObject, ObjectName } from '../../../operator/api/object.ts';
import { KubeError } from '../../../operator/kube/errors.ts';
import type { Kube, KubeType, WatchHandler } from '../../../operator/kube/kube.ts';
import { ScriptedKube } from './scripted-kube.ts';

/** An API server whose objects never change. Kinds can be installed and uninstalled. */
export class StaticKube extends ScriptedKube {
  readonly #objects: readonly KubeObject[];
  readonly #unknown = new Set<string>();
  readonly #watched = new Map<string, WatchHandler<KubeObject>>();

  constructor(objects: readonly KubeObject[] = []) {
    super();
    this.#objects = objects;
  }

  override list = (({ kind }: KubeType) =>
    this.#unknown.has(kind)
      ? Promise.reject(notFound(kind))
      : Promise.resolve({ items: this.#of(kind), resourceVersion: '1' })) as Kube['list'];
  override get = (({ kind }: KubeType, { name }: ObjectName) => {
    const found = this.#of(kind).find(({ metadata }) => metadata.name === name);
    return found === undefined ? Promise.reject(notFound(name)) : Promise.resolve(found);
  }) as Kube['get'];
  override serves = ({ kind }: KubeType) => Promise.resolve(!this.#unknown.has(kind));
  override watch = (({ kind }: KubeType, _: unknown, handler: WatchHandler<KubeObject>) => {
    this.#watched.set(kind, handler);
    return { close: () => undefined };
  }) as Kube['watch'];

  install(kind: string): void {
    this.#unknown.delete(kind);
  }

  uninstall(kind: string): void {
    this.#unknown.add(kind);
    this.#watched.get(kind)?.ended(notFound(kind));
  }

  #of(kind: string): readonly KubeObject[] {
    return this.#objects.filter((object) => object.kind === kind);
  }
}

const notFound = (what: string): KubeError =>
  new KubeError('not_found', `there is no ${what}`, { status: 404 });
