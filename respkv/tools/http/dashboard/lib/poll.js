// Routes that a page fetches again and again. Each has one request in flight, so a slow reply is never outdated.

import { request } from "./api.js";

const PERIOD_MS = 900; // the page is redrawn every second
const TIMEOUT_MS = 30000;

/** Fetch a route for a poll. A reply that never comes must not end the polling. */
export const pollOnce = (route) => request(route, { signal: AbortSignal.timeout(TIMEOUT_MS) });

/**
 * Return the state of a route: its latest `data`, and the `error` of the latest request. `refresh(changed)`
 * fetches it if that is due, until it is denied. `set` takes newer data, such as the response to a change.
 */
export function polled(route) {
  let askedAt = -Infinity;
  let isAsking = false;
  let sets = 0;
  const state = {
    data: null,
    error: null,
    set(data) {
      sets++;
      Object.assign(state, { data, error: null });
    },
    async refresh(changed) {
      if (isAsking || state.error?.status === 403 || performance.now() - askedAt < PERIOD_MS) return;
      [isAsking, askedAt] = [true, performance.now()];
      const setsBefore = sets;
      const outcome = await pollOnce(route).then((data) => ({ data, error: null }), (error) => ({ error }));
      isAsking = false;
      if (sets !== setsBefore) return;
      Object.assign(state, outcome);
      changed();
    },
  };
  return state;
}
