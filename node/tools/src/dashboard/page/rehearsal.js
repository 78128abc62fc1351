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
    const text = element("textarea", { "aria-label": "The scenario", spellcheck: "false", required: true });
    const names = scenarios.map(({ name }) => element("option", { value: name }, name));
    const pick = element("select", { change: () => (text.value = scenarios[pick.selectedIndex].text) }, ...names);
    text.value = scenarios[0].text;
    const body = [
      element("p", {}, "A cluster like this one lives through it in the simulator. Nothing happens to the real one."),
      element("label", {}, "What goes wrong", pick),
      text,
    ];
    const go = async () => {
      const page = await (await ask("/simulate", { type: "text/plain", body: text.value })).blob();
      const address = URL.createObjectURL(new Blob([page], { type: "text/html" }));
      return element("a", { href: address, target: "_blank" }, "Watch what happened");
    };
    this.dialog.ask({ title: "Rehearse a failure", body, verb: "Run it", go, wide: true, again: true });
  }
}
