// The canvas of a chart: paints the figure once, then only the line at the cursor; and turns the pointer and keys into moments.
import { colors, draw, frameOf, timeOf, xOf } from "./plot.js";

/** A shorter drag is a click. */
const DRAG_PX = 6;

/**
 * The moment that all charts of a page point at.
 * @typedef {{ at: number | null, watchers: Set<() => void> }} Cursor
 *
 * @typedef {import("./plot.js").Figure & {
 *   title: string,
 *   cursor: Cursor,
 *   height?: number,
 *   onzoom?: (from: number, to: number) => void,
 *   onpick?: (time: number) => void,
 *   picked?: number | null,
 * }} ChartProps
 */

/** @returns {Cursor} */
export const newCursor = () => ({ at: null, watchers: new Set() });

export class Painter {
  /**
   * @param {ChartProps} props
   * @param {() => void} refresh the cursor has moved
   */
  constructor(props, refresh) {
    this.props = props;
    /** What the canvas shows. @type {ChartProps | null} */
    this.painted = null;
    /** @type {import("./plot.js").Frame | null} */
    this.frame = null;
    /** @type {HTMLCanvasElement | null} */
    this.canvas = null;
    /** The chart without the cursor. */
    this.still = document.createElement("canvas");
    /** Whether this is the chart that somebody points at. */
    this.isInside = false;
    /** @type {number | null} */
    this.dragFrom = null;
    this.size = new ResizeObserver(() => this.paint());
    this.onCursor = () => {
      this.paintCursor();
      refresh();
    };
    props.cursor.watchers.add(this.onCursor);
  }

  end() {
    this.size.disconnect();
    this.props.cursor.watchers.delete(this.onCursor);
  }

  /** @param {HTMLCanvasElement} canvas */
  place(canvas) {
    this.canvas = canvas;
    this.painted = null;
    this.size.disconnect();
    this.size.observe(canvas);
  }

  /** After each change of the page: paints only if the figure is another one. */
  update() {
    if (this.painted !== this.props) this.paint();
  }

  paint() {
    const { canvas, still, props } = this;
    if (!canvas || canvas.clientWidth === 0) return;
    const [width, height, scale] = [canvas.clientWidth, canvas.clientHeight, devicePixelRatio || 1];
    for (const one of [canvas, still]) {
      one.width = Math.round(width * scale);
      one.height = Math.round(height * scale);
    }
    const context = still.getContext("2d");
    if (!context) return;
    context.setTransform(scale, 0, 0, scale, 0, 0);
    this.painted = props;
    this.frame = frameOf(props, width, height);
    draw(context, props, this.frame, colors(canvas));
    this.paintCursor();
  }

  paintCursor() {
    const { canvas, frame, props } = this;
    const context = canvas?.getContext("2d");
    if (!canvas || !context || !frame) return;
    const scale = canvas.width / frame.width;
    context.setTransform(1, 0, 0, 1, 0, 0);
    context.clearRect(0, 0, canvas.width, canvas.height);
    context.drawImage(this.still, 0, 0);
    context.setTransform(scale, 0, 0, scale, 0, 0);
    const paint = colors(canvas);
    const { at } = props.cursor;
    if (this.dragFrom !== null && at !== null) {
      const [start, end] = [this.dragFrom, at].map((time) => xOf(frame, props.range, time)).sort((a, b) => a - b);
      context.fillStyle = paint.band;
      context.fillRect(start, frame.top, end - start, frame.bottom - frame.top);
    }
    if (at !== null) line(context, frame, xOf(frame, props.range, at), paint.text, 1);
    if (props.picked) line(context, frame, xOf(frame, props.range, props.picked), paint.mark, 2);
  }

  /** @param {number | null} at */
  point(at) {
    this.props.cursor.at = at;
    this.props.cursor.watchers.forEach((watcher) => watcher());
  }

  leave() {
    this.isInside = false;
    if (this.dragFrom === null) this.point(null);
  }

  /** @param {number} factor less than 1: a shorter time is shown */
  zoom(factor) {
    const [from, to] = this.props.range;
    const middle = this.props.cursor.at ?? (from + to) / 2;
    this.props.onzoom?.(middle - (middle - from) * factor, middle + (to - middle) * factor);
  }

  /** @param {number} to */
  finishDrag(to) {
    const { dragFrom, frame, props } = this;
    this.dragFrom = null;
    if (dragFrom === null || !frame) return;
    const [start, end] = dragFrom < to ? [dragFrom, to] : [to, dragFrom];
    if (xOf(frame, props.range, end) - xOf(frame, props.range, start) < DRAG_PX) {
      this.paintCursor();
      props.onpick?.(to);
    } else {
      this.point(null);
      props.onzoom?.(start, end);
    }
  }

  /** What the canvas listens to. */
  listeners() {
    const timeAt = (/** @type {PointerEvent} */ event) =>
      this.frame ? timeOf(this.frame, this.props.range, event.offsetX) : 0;
    return {
      onpointerdown: (/** @type {PointerEvent} */ event) => {
        // A finger scrolls the page.
        if (event.button !== 0 || event.pointerType === "touch") return;
        this.dragFrom = timeAt(event);
        this.canvas?.setPointerCapture(event.pointerId);
      },
      onpointermove: (/** @type {PointerEvent} */ event) => {
        this.isInside = true;
        this.point(timeAt(event));
      },
      onpointerup: (/** @type {PointerEvent} */ event) => {
        if (event.pointerType === "touch") this.props.onpick?.(timeAt(event));
        else this.finishDrag(timeAt(event));
      },
      onpointerleave: () => this.leave(),
      onblur: () => this.leave(),
      ondblclick: () => this.zoom(2),
      onkeydown: (/** @type {KeyboardEvent} */ event) => this.press(event),
    };
  }

  /** @param {KeyboardEvent} event */
  press(event) {
    const { cursor, range, step_ms } = this.props;
    const [from, to] = range;
    const at = cursor.at ?? to;
    const step = step_ms * (event.shiftKey ? 10 : 1);
    /** @type {Record<string, () => void>} */
    const keys = {
      ArrowLeft: () => this.point(Math.max(from, at - step)),
      ArrowRight: () => this.point(Math.min(to, at + step)),
      Home: () => this.point(from),
      End: () => this.point(to),
      "+": () => this.zoom(0.5),
      "-": () => this.zoom(2),
      Escape: () => this.point(null),
      Enter: () => this.props.onpick?.(at),
    };
    const act = keys[event.key];
    if (!act) return;
    event.preventDefault();
    this.isInside = true;
    act();
  }
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {import("./plot.js").Frame} frame
 * @param {number} at
 * @param {string} color
 * @param {number} width
 */
function line(context, frame, at, color, width) {
  const x = Math.round(at) + 0.5;
  if (x < frame.left || x > frame.right + 1) return;
  context.strokeStyle = color;
  context.lineWidth = width;
  context.beginPath();
  context.moveTo(x, frame.top);
  context.lineTo(x, frame.bottom);
  context.stroke();
}
