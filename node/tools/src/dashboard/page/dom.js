// What the parts of the page use to change the document. Whatever comes from a node goes in as text, never as markup.

const byId = (id) => document.getElementById(id);

/** Makes an element. Functions are listeners, everything else attributes; children are elements or text. */
function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") made.addEventListener(name, value);
    else if (value !== undefined && value !== false) made.setAttribute(name, value === true ? "" : value);
  }
  made.append(...children.filter((child) => child !== undefined));
  return made;
}

/** Changes a text only if it is another: a browser lays out again what is set. */
function say(where, text) {
  if (where.textContent !== text) where.textContent = text;
}

/** Sets an attribute, or takes it away, only if that is a change. */
function mark(where, name, value) {
  const wanted = value === undefined || value === false ? null : String(value);
  if (where.getAttribute(name) === wanted) return;
  if (wanted === null) where.removeAttribute(name);
  else where.setAttribute(name, wanted);
}

function show(where, visible) {
  if (where.hidden === visible) where.hidden = !visible;
}

/** The rows of a list: one for each item, in their order. Rows stay as long as their item does. */
class Rows {
  /** `create(item)` makes a row: an `element`, and `update(item)`. */
  constructor(parent, key, create) {
    Object.assign(this, { parent, key, create, rows: new Map() });
  }

  update(items) {
    const before = this.rows;
    this.rows = new Map();
    let place = this.parent.firstElementChild;
    for (const item of items) {
      const key = this.key(item);
      const row = before.get(key) ?? this.create(item);
      before.delete(key);
      this.rows.set(key, row);
      row.update(item);
      if (row.element === place) place = place.nextElementSibling;
      else this.parent.insertBefore(row.element, place);
    }
    for (const row of before.values()) row.element.remove();
  }
}

/** A canvas as sharp as the screen, which is drawn again when its size or the colours of the page change. */
class Picture {
  constructor(canvas, draw) {
    Object.assign(this, { canvas, draw });
    new ResizeObserver(() => this.paint()).observe(canvas);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.paint());
  }

  paint() {
    const { canvas } = this;
    const [width, height] = [canvas.clientWidth, canvas.clientHeight];
    if (!width || !height) return;
    const ratio = devicePixelRatio || 1;
    const [wide, high] = [Math.round(width * ratio), Math.round(height * ratio)];
    if (canvas.width !== wide || canvas.height !== high) Object.assign(canvas, { width: wide, height: high });
    const pen = canvas.getContext("2d");
    pen.setTransform(ratio, 0, 0, ratio, 0, 0);
    pen.clearRect(0, 0, width, height);
    const style = getComputedStyle(canvas);
    this.draw(pen, width, height, (name) => style.getPropertyValue(`--${name}`));
  }
}
