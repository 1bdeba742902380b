import type { ReactNode } from 'react';
import { useEffect, useRef } from 'react';
import { administers, useCaller } from '../api/caller.ts';
import { deletions } from '../api/erasures.ts';
import { isLive, overdue } from '../api/polling.ts';
import { disconnectedSince } from '../api/request.ts';
import { DialogHost } from '../components/dialog.tsx';
import { EmptyState } from '../components/empty-state.tsx';
import { Page } from '../components/page.tsx';
import { ToastHost } from '../components/toast.tsx';
import { dateTime } from '../format.ts';
import { href, useRoute } from '../route.ts';
import { ssoFailure } from '../sso/session.ts';
import { useStore } from '../store.ts';
import { ErrorBoundary } from './error-boundary.tsx';
import logo from './logo.svg';
import type { Screen } from './screens.ts';
import { SCREENS } from './screens.ts';
import { Toolbar } from './toolbar.tsx';

/** The navigation and the current screen. */
export function Layout(): ReactNode {
  const caller = useCaller();
  const route = useRoute();
  const allowed = SCREENS.filter(({ admin }) => !admin || administers(caller, ...admin));
  const screen = route.screen === '' ? allowed[0] : SCREENS.find(({ name }) => name === route.screen);
  // A list keeps its state when its filters change. The screen of one item starts anew for another item.
  const key = screen?.parent ? `${screen.name}?${route.parameters}` : screen?.name;
  const deletion = useStore(deletions);
  const main = useRef<HTMLElement>(null);
  const shownKey = useRef(key);
  useEffect(() => {
    if (shownKey.current === key) return;
    shownKey.current = key;
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [key]);
  return (
    <div className="layout">
      <header className="sidebar">
        <button className="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <a className="brand" href={href('')}>
          <img src={logo} alt="" width={28} height={28} />
          AgentHub
        </a>
        <nav aria-label="Screens">
          {allowed.map(
            ({ name, link }) =>
              link && (
                <a
                  key={name}
                  href={href(name)}
                  aria-current={name === (screen?.parent ?? screen?.name) && 'page'}
                >
                  <link.icon size={17} />
                  {link.label}
                </a>
              ),
          )}
        </nav>
        {!caller.administration && (
          <small className="hint">The screens for administration are at the broker’s private port.</small>
        )}
        <Toolbar />
      </header>
      <main ref={main} tabIndex={-1}>
        <ConnectionBanner />
        <SsoBanner />
        <ErrorBoundary key={`${deletion} ${key}`}>
          {screen && allowed.includes(screen) ? <screen.component /> : <Unavailable screen={screen} />}
        </ErrorBoundary>
      </main>
      <DialogHost />
      <ToastHost />
    </div>
  );
}

function ConnectionBanner(): ReactNode {
  const since = useStore(disconnectedSince);
  const live = useStore(isLive);
  const arrivals = [...useStore(overdue).values()];
  if (since !== undefined) {
    return (
      <div className="banner" data-tone="danger" role="alert">
        <strong>Connection lost.</strong> The broker has not answered since {dateTime(since)}, so this screen
        may be out of date. Reconnecting…
      </div>
    );
  }
  if (arrivals.length > 0) {
    return (
      <div className="banner slim" data-tone="warning" role="status">
        <strong>Updates are delayed.</strong> This screen has data from {dateTime(Math.min(...arrivals))}.
      </div>
    );
  }
  return (
    !live && (
      <div className="banner" data-tone="warning" role="status">
        <strong>Updates are paused.</strong> This screen may be out of date.
      </div>
    )
  );
}

function SsoBanner(): ReactNode {
  const failure = useStore(ssoFailure);
  return (
    failure !== undefined && (
      <div className="banner" data-tone="danger" role="alert">
        <strong>Single sign-on has failed.</strong> {failure}
      </div>
    )
  );
}

function Unavailable({ screen }: { readonly screen: Screen | undefined }): ReactNode {
  const { administration, principal } = useCaller();
  if (!screen) {
    return (
      <Page title="Not found">
        <EmptyState title="There is no such screen">Choose one in the navigation.</EmptyState>
      </Page>
    );
  }
  return (
    <Page title={screen.link?.label ?? screen.name}>
      {administration ? (
        <EmptyState title="You may not see this screen" snippet={`admin: [${screen.admin?.join(', ')}]`}>
          <bdi>{principal}</bdi> needs an admin token, or this grant in the broker’s policy:
        </EmptyState>
      ) : (
        <EmptyState title="This port serves no administration">
          Open the console at the broker’s <code>http.privatePort</code> to see this screen. To serve it here,
          set <code>http.publicAdministration</code>, or <code>spec.expose.http.administration</code> in a
          BrokerCluster.
        </EmptyState>
      )}
    </Page>
  );
}
