// Values that are asked for again and again: as long as somebody looks at them, not in hidden tabs, and less often while it fails.

/** Longest pause after failures. */
const PAUSE_MS_MAX = 60_000;
/** The pause is at least this many times as long as the answer took, so that open pages cannot keep a fleet's leader busy. */
const PAUSE_FACTOR = 8;

/**
 * @template T
 */
export class Feed {
  /**
   * @param {(signal: AbortSignal) => Promise<T>} load
   * @param {number} every ms between an answer and the next request; 0: only when asked for
   */
  constructor(load, every) {
    this.load = load;
    this.every = every;
    this.pauseFactor = PAUSE_FACTOR;
    /** @type {T | undefined} */
    this.value = undefined;
    /** @type {unknown} */
    this.error = undefined;
    /** When the value came. */
    this.at = 0;
    this.failures = 0;
    /** The frame around the pages says it when this one fails. */
    this.isWatched = false;
    /** @type {Set<() => void>} */
    this.watchers = new Set();
    /** @type {AbortController | null} */
    this.asking = null;
    this.timer = 0;
  }

  /**
   * For as long as the component is there. Returns itself, to read `value` and `error` from.
   * @param {View.Self} self
   */
  use(self) {
    const watcher = () => self.refresh();
    self.end(this.watch(watcher));
    return this;
  }

  /** @param {() => void} watcher */
  watch(watcher) {
    this.watchers.add(watcher);
    if (this.watchers.size === 1) this.begin();
    return () => {
      this.watchers.delete(watcher);
      if (this.watchers.size === 0) this.pause();
    };
  }

  begin() {
    running.add(this);
    const rest = this.at + this.every - Date.now();
    if (this.every > 0 && this.value !== undefined && rest > 0) this.later(rest);
    else this.now();
  }

  pause() {
    running.delete(this);
    clearTimeout(this.timer);
    this.asking?.abort();
    this.asking = null;
  }

  /** Asks at once: after a change, or with other parameters. */
  async now() {
    clearTimeout(this.timer);
    this.asking?.abort();
    if (this.watchers.size === 0) return;
    const asking = (this.asking = new AbortController());
    const begun = Date.now();
    try {
      const value = await this.load(asking.signal);
      if (this.asking !== asking) return;
      this.value = value;
      this.error = undefined;
      this.failures = 0;
      this.at = Date.now();
    } catch (error) {
      if (this.asking !== asking) return;
      this.error = error;
      this.failures += 1;
    }
    this.asking = null;
    this.watchers.forEach((watcher) => watcher());
    const pause = Math.min(PAUSE_MS_MAX, Math.max(1000, this.every) * 2 ** this.failures);
    if (this.failures > 0) this.later(pause);
    else if (this.every > 0)
      this.later(Math.max(this.every, Math.min(PAUSE_MS_MAX, this.pauseFactor * (Date.now() - begun))));
  }

  /** @param {number} ms */
  later(ms) {
    clearTimeout(this.timer);
    if (!document.hidden) this.timer = window.setTimeout(() => this.now(), ms);
  }

  /** Forgets what was there, say of somebody who has signed out. */
  clear() {
    this.value = undefined;
    this.error = undefined;
    this.at = 0;
  }
}

/** @type {Set<Feed<any>>} */
const running = new Set();

document.addEventListener("visibilitychange", () => {
  for (const feed of running) {
    if (document.hidden) clearTimeout(feed.timer);
    else if (!feed.asking) feed.begin();
  }
});

/**
 * A feed of one component.
 * @template T
 * @param {View.Self} self
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {number} [every]
 */
export function feed(self, load, every = 0) {
  return new Feed(load, every).use(self);
}
