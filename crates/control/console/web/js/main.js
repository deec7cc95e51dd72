// Where the console begins: who is signed in, and then the page of the address.
import { explain } from "./core/api.js";
import { clearAll } from "./core/feeds.js";
import { listen, watch } from "./core/router.js";
import { load, session } from "./core/session.js";
import { h, mount, part } from "./core/view.js";
import { Frame } from "./frame.js";
import { SignIn, isLink, takeLink } from "./pages/sign-in.js";
import { fault } from "./parts/basics.js";

/** @type {View.Make<{}>} */
const App = (self) => {
  /** @type {unknown} */
  let error = null;
  let isKnown = false;
  let secret = takeLink();
  const begin = async () => {
    error = null;
    // A link signs in whoever opens it, also where somebody else was signed in.
    if (!secret) await load().catch((problem) => (error = problem));
    isKnown = true;
    self.refresh();
  };
  session.watchers.add(() => {
    // The link has done what it can.
    secret = "";
    if (!session.status) clearAll();
    self.refresh();
  });
  watch(self.refresh);
  void begin();

  return () => {
    if (!isKnown) return h("p", { class: "starting", key: "starting" }, "Pollux");
    if (error)
      return h(
        "div",
        { class: "starting", key: "error" },
        fault(error, () => void begin()),
      );
    return session.status ? part(Frame, {}, session.status.person.name) : part(SignIn, { secret }, "sign-in");
  };
};

addEventListener("unhandledrejection", (event) => {
  // A request that nobody waits for any more.
  if (event.reason instanceof DOMException && event.reason.name === "AbortError") event.preventDefault();
  else console.error(explain(event.reason).message);
});

// A link that is pasted into the address of an open page.
addEventListener("hashchange", () => isLink() && location.reload());

listen();
const place = document.getElementById("app");
if (place) mount(place, part(App, {}));
