import type { ReactNode } from 'react';
import { href, navigate, useRoute } from '../route.ts';

/** A field that sets one parameter of the current screen when the user presses Enter. */
export function SearchBox({ name, label }: { readonly name: string; readonly label: string }): ReactNode {
  const { screen, parameters } = useRoute();
  const value = parameters.get(name) ?? '';
  const search = (form: FormData): void =>
    navigate(
      href(screen, { ...Object.fromEntries(parameters), [name]: (form.get(name) as string) || undefined }),
    );
  return (
    <form role="search" action={search}>
      <input
        key={value}
        type="search"
        name={name}
        aria-label={label}
        placeholder={label}
        defaultValue={value}
      />
    </form>
  );
}
