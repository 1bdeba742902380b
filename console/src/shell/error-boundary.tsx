import type { ReactNode } from 'react';
import { Component } from 'react';
import { Notice } from '../components/notice.tsx';

/** Shows the error of a screen that fails to render, and keeps the navigation usable. */
export class ErrorBoundary extends Component<{ readonly children: ReactNode }, { readonly error?: string }> {
  override state: { readonly error?: string } = {};

  static getDerivedStateFromError(error: unknown): { readonly error: string } {
    return { error: String(error) };
  }

  override render(): ReactNode {
    if (this.state.error === undefined) return this.props.children;
    return (
      <div className="page">
        <Notice tone="danger">
          This screen has failed: {this.state.error}. Reload the page to try again.
        </Notice>
      </div>
    );
  }
}
