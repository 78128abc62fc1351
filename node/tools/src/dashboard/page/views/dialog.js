// Requests to the dashboard's server, and the dialog that confirms them.

/**
 * Returns the element of page.html that matches `selector`.
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @returns {T}
 */
function query(selector, type) {
  const found = document.querySelector(selector);
  if (!(found instanceof type)) throw new Error(`The page has no ${selector}`);
  return found;
}

/**
 * Sends a GET request, or a POST request if there is a body. Throws the text of an error response.
 * @param {string} path
 * @param {{ type?: string, body?: string }} [content]
 */
async function ask(path, { type, body } = {}) {
  const token = query('meta[name="shoal-token"]', HTMLMetaElement).content;
  const headers = { "X-Shoal-Token": token, ...(type && { "Content-Type": type }) };
  const response = await fetch(path, { method: body ? "POST" : "GET", headers, body });
  if (response.ok) return response;
  throw new Error((await response.text()) || `Request failed with HTTP status ${response.status}`);
}

/**
 * Posts `value` as JSON, and returns the parsed response.
 * @param {string} path
 * @param {object} value
 * @returns {Promise<unknown>}
 */
async function post(path, value) {
  return (await ask(path, { type: "application/json", body: JSON.stringify(value) })).json();
}

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {Node[]} body
 * @property {string} verb The label of the submit button.
 * @property {() => Promise<Question | Node | void>} go Handles the submission. Returns the next
 *   question, a result to display, or nothing to close the dialog.
 * @property {() => void} [abandon] Runs if the user closes the dialog instead of answering.
 * @property {boolean} [wide]
 * @property {boolean} [again] Whether the form can be submitted again after a result.
 * @property {boolean} [isDangerous] Whether to highlight the submit button as destructive.
 * @property {string} [dismiss] The label of the button that closes the dialog.
 */

/** The modal dialog, which displays one question at a time. */
class Dialog {
  /** @type {Question | null} */
  #question = null;
  #dialog = query("#dialog", HTMLDialogElement);
  #result = query("#dialog-answer", HTMLElement);
  #submitButton = query("#dialog-go", HTMLButtonElement);
  #closeButton = query("#dialog-cancel", HTMLButtonElement);

  constructor() {
    this.#closeButton.addEventListener("click", () => this.#dialog.close());
    this.#dialog.addEventListener("close", () => {
      // A disabled button means that the question has been answered.
      if (!this.#dialog.open && !this.#submitButton.disabled) this.#question?.abandon?.();
    });
    query("#dialog form", HTMLFormElement).addEventListener("submit", (event) => {
      event.preventDefault();
      if (this.#question) this.#submit(this.#question);
    });
  }

  /** @param {Question} question */
  ask(question) {
    this.#question = question;
    this.#dialog.classList.toggle("wide", Boolean(question.wide));
    this.#submitButton.classList.toggle("danger", Boolean(question.isDangerous));
    say(query("#dialog-title", HTMLElement), question.title);
    query("#dialog-body", HTMLElement).replaceChildren(...question.body);
    this.#showResult("");
    say(this.#submitButton, question.verb);
    say(this.#closeButton, question.dismiss ?? "Cancel");
    show(this.#submitButton, true);
    this.#submitButton.disabled = false;
    // A repeated Enter key must not confirm a follow-up question that the user has not read.
    if (this.#dialog.open) this.#closeButton.focus();
    else this.#dialog.showModal();
  }

  /** @param {Question} question */
  async #submit(question) {
    this.#submitButton.disabled = true;
    this.#showResult("Working…");
    const result = await question.go().catch((error) => new Error(error.message));
    // The user may have closed the dialog, or opened another question, during the request.
    if (this.#question !== question || !this.#dialog.open) {
      if (result && "abandon" in result) result.abandon?.();
      return;
    }
    this.#submitButton.disabled = false;
    if (result instanceof Error) {
      this.#showResult(result.message, true);
    } else if (result instanceof Node) {
      this.#showResult(result);
      show(this.#submitButton, Boolean(question.again));
      say(this.#closeButton, "Close");
    } else if (result) {
      this.ask(result);
    } else {
      this.#question = null;
      this.#dialog.close();
    }
  }

  /** @param {Node | string} content */
  #showResult(content, isError = false) {
    this.#result.replaceChildren(content);
    this.#result.classList.toggle("error", isError);
  }
}
