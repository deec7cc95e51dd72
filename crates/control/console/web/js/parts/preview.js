// What would happen, asked for while somebody fills in a form.
import { h } from "../core/view.js";
import { fault, loading } from "./basics.js";

/** Typing goes on for this long before anybody is asked. */
const REST_MS = 400;

/**
 * @template T
 * @typedef {object} PreviewProps
 * @property {string} of another text: another question
 * @property {() => Promise<T>} load
 * @property {(answer: T) => View.Child} show
 */

/** @type {View.Make<PreviewProps<any>>} */
export const Preview = (self) => {
  let asked = "";
  let timer = 0;
  /** @type {{ value?: any, error?: unknown } | null} */
  let answer = null;
  self.end(() => clearTimeout(timer));

  const ask = async (/** @type {PreviewProps<any>} */ props) => {
    /** @type {typeof answer} */
    let next;
    try {
      next = { value: await props.load() };
    } catch (error) {
      next = { error };
    }
    if (asked !== props.of) return;
    answer = next;
    self.refresh();
  };

  return (props) => {
    if (asked !== props.of) {
      answer = null;
      clearTimeout(timer);
      timer = window.setTimeout(() => void ask(props), asked === "" ? 0 : REST_MS);
      asked = props.of;
    }
    const content = !answer ? loading(2) : "error" in answer ? fault(answer.error) : props.show(answer.value);
    return h("div", { class: "preview", "aria-live": "polite" }, content);
  };
};
