// Lets `pollux login --browser` sign in as the present user. The user types the code, so that a link alone approves nothing.
import { post } from "../core/api.js";
import { person } from "../core/session.js";
import { h, part } from "../core/view.js";
import { section } from "../parts/basics.js";
import { Form } from "../parts/form.js";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  let isApproved = false;
  const approve = async (/** @type {import("../parts/form.js").Values} */ values) => {
    await post("/v1/session/approvals", {}, { code: String(values.code) });
    isApproved = true;
    self.refresh();
  };
  /** @type {import("../parts/form.js").Field[]} */
  const fields = [{ name: "code", label: "Code in your terminal", autocomplete: "off" }];
  const warning = "Enter only a code that your own terminal shows. That terminal gets all your rights.";
  return () =>
    h(
      "div",
      { class: "page" },
      h("div", { class: "title" }, h("h1", null, "Sign in on the command line")),
      section(
        `As ${person().name}`,
        isApproved
          ? h("p", null, "Approved. If your terminal still waits, the code had a mistake: load this page again.")
          : h(
              "div",
              { class: "stack" },
              h("p", null, warning),
              part(Form, { fields, submit: "Approve", run: approve }),
            ),
      ),
    );
};
