// The pages. Whatever comes from somebody's hands is escaped by `html`.

class Html {
  constructor(text) {
    this.text = text;
  }
}

const ESCAPED = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };

function shown(value) {
  if (value instanceof Html) return value.text;
  if (Array.isArray(value)) return value.map(shown).join("");
  return String(value ?? "").replace(/[&<>"]/g, (letter) => ESCAPED[letter]);
}

const html = (parts, ...values) => new Html(parts.map((part, at) => (at ? shown(values[at - 1]) : "") + part).join(""));

const START = new Date();

/** A whole page. `banner` is HTML already. */
function page(title, { banner, store }, content) {
  return html`<!doctype html>
    <html lang="en">
      <head>
        <meta charset="utf-8">
        <meta name="viewport" content="width=device-width">
        <title>${title}</title>
        <link rel="icon" href="data:,">
        <link rel="stylesheet" href="/style.css">
      </head>
      <body>
        ${new Html(banner)}
        <main>${content}</main>
        <footer>
          <p>Sessions are in ${store.name}. ${store.limits}</p>
          <p>Process ${process.pid} answers since <time>${START.toTimeString().slice(0, 8)}</time>.</p>
        </footer>
      </body>
    </html>`.text;
}

const article = ([name, count]) => html`
  <li>
    <span>${name}</span>
    <form method="post" action="/cart">
      <input type="hidden" name="article" value="${name}">
      <button name="count" value="-1" aria-label="One less: ${name}" ${count ? "" : new Html("disabled")}>−</button>
      <output aria-label="${name} in the cart">${count}</output>
      <button name="count" value="1" aria-label="One more: ${name}">+</button>
    </form>
  </li>`;

const login = html`
  <form method="post" action="/login" class="line">
    <label for="user">Name</label>
    <input id="user" name="user" required maxlength="60" autocomplete="username">
    <button class="main">Log in</button>
  </form>
  <p class="quiet">Any name will do, there are no passwords here. <em>admin</em> sees all sessions.</p>`;

const account = ({ hasDevices, user, isAdmin }) => html`
  <p>You are <strong>${user}</strong>.</p>
  <form method="post" class="line">
    <button formaction="/logout">Log out</button>
    <button formaction="/logout-everywhere">Log out everywhere</button>
    ${hasDevices ? html`<a href="/devices">Your devices</a>` : ""}
    ${isAdmin ? html`<a href="/sessions">All sessions</a>` : ""}
  </form>`;

const question = (waiting) => html`
  <section aria-labelledby="waiting">
    <h2 id="waiting">Your session is back</h2>
    <p>You have changed something meanwhile: ${waiting.join(", ")}.</p>
    <form method="post" action="/kept" class="line">
      <button class="main" name="take" value="yes">Keep that</button>
      <button>Forget it</button>
    </form>
  </section>`;

export const shop = (frame, { cart, isAdmin, note, user, views, waiting }) => page("Shop", frame, html`
  <h1>Shop</h1>
  <p>Visits: <strong>${views}</strong></p>
  ${waiting.length ? question(waiting) : ""}
  <section aria-labelledby="cart">
    <h2 id="cart">Cart</h2>
    <ul class="rows">${Object.entries(cart).map(article)}</ul>
    <form method="post" action="/note" class="line">
      <label for="note">Note</label>
      <input id="note" name="note" value="${note}" maxlength="200">
      <button>Save</button>
    </form>
  </section>
  <section aria-labelledby="account">
    <h2 id="account">Account</h2>
    ${user ? account({ hasDevices: frame.store.hasDevices, isAdmin, user }) : login}
  </section>`);

const time = (date) => html`<time datetime="${date.toISOString()}">${date.toISOString().slice(0, 16).replace("T", " ")}</time>`;

const device = ({ createdAt, current, handle, labels: { browser = "Unknown browser" }, lastUsedAt, region }) => html`
  <li>
    <div>
      <strong>${browser}</strong>
      <p class="quiet">Logged in ${time(createdAt)}, last used ${time(lastUsedAt)} UTC, region ${region}</p>
    </div>
    ${current ? html`<span>This device</span>` : html`<button name="end" value="${handle}" aria-label="Log out: ${browser}">Log out</button>`}
  </li>`;

export const devices = (frame, listed) => page("Your devices", frame, html`
  <h1>Your devices</h1>
  <section aria-label="Devices">
    <form method="post">
      <ul class="rows users">${listed.map(device)}</ul>
      <p class="line">
        <button name="end" value="others">Log out the other devices</button>
        <button name="end" value="all">Log out everywhere</button>
      </p>
    </form>
  </section>
  <p><a href="/">Shop</a></p>`);

const visits = (count) => `${count} ${count === 1 ? "visit" : "visits"}`;

const person = ([user, own]) => html`
  <li>
    <div>
      <strong>${user}</strong>
      ${own.map(({ articles, browser, views }) => html`<p class="quiet">${browser}, ${visits(views)}, ${articles} in the cart</p>`)}
    </div>
    <form method="post" action="/logout-everywhere">
      <button name="user" value="${user}" aria-label="Log out everywhere: ${user}">Log out everywhere</button>
    </form>
  </li>`;

/** `users` has the sessions of each user. */
export const sessions = (frame, { count, users, visitors }) => page("All sessions", frame, html`
  <h1>All sessions</h1>
  <p>Sessions: <strong>${count}</strong>, not logged in: <strong>${visitors}</strong></p>
  <section aria-label="Users">
    <ul class="rows users">${[...users].map(person)}</ul>
  </section>
  <p><a href="/">Shop</a></p>`);

export const failure = (frame, text) => page("That did not work", frame, html`
  <h1>That did not work</h1>
  <p>${text}</p>
  <p><a href="/">Shop</a></p>`);
