// A failure of a cluster like this one, in virtual time: a scenario is picked, changed and run, and its run opens as a page of its own.

class Rehearsal {
  constructor(dialog) {
    this.dialog = dialog;
    const button = byId("rehearse");
    button.addEventListener("click", () => this.#ask());
    show(button, true);
  }

  async #ask() {
    const scenarios = await (await ask("/simulate")).json();
    const text = element("textarea", { "aria-label": "Scenario definition", spellcheck: "false", required: true });
    const names = scenarios.map(({ name }) => element("option", { value: name }, name));
    const pick = element("select", { change: () => (text.value = scenarios[pick.selectedIndex].text) }, ...names);
    text.value = scenarios[0].text;
    const body = [
      element("p", {}, "Run a failure scenario on a simulated cluster of the same size. The real cluster is not affected."),
      element("label", {}, "Failure type", pick),
      text,
    ];
    const go = async () => {
      const page = await (await ask("/simulate", { type: "text/plain", body: text.value })).blob();
      const address = URL.createObjectURL(new Blob([page], { type: "text/html" }));
      return element("a", { href: address, target: "_blank" }, "Open the replay");
    };
    this.dialog.ask({ title: "Simulate a failure", body, verb: "Run simulation", go, wide: true, again: true });
  }
}
