"""What the editors of the two sites do, all through the REST API. The texts are from Python's documentation."""

import base64
import hashlib
import io
import random
import time
import uuid
from pydoc_data.topics import topics
from typing import Any

import requests
from PIL import Image

Json = dict[str, Any]

PASSWORD = "a long password"
PAUSE = 6  # seconds before the visitor comes: after a pack, only their times distinguish a lock from an edit
PARAGRAPHS = [" ".join(p.split()) for text in topics.values() for p in text.split("\n\n") if len(p) > 200]
DISCUSSION_IS_ON = {"plone.app.discussion.interfaces.IDiscussionSettings.globally_enabled": True}


class User:
    """Somebody who is logged in to a site."""

    def __init__(self, site: str, login: str = "admin", password: str = "secret") -> None:
        self.site = site
        self.login = login
        self.session = requests.Session()
        self.session.trust_env = False  # no proxy comes between it and loopback
        self.session.auth = (login, password)
        self.session.headers["Accept"] = "application/json"

    def send(self, method: str, path: str, body: Json | None = None) -> requests.Response:
        response = self.session.request(method, self.site + path, json=body)
        if not response.ok:
            raise RuntimeError(f"{method} {response.url}: {response.status_code} {response.text[:2000]}")
        return response

    def get(self, path: str) -> Any:
        return self.send("GET", path).json()

    def download(self, path: str) -> bytes:
        response = self.session.get(self.site + path, headers={"Accept": "*/*"})
        response.raise_for_status()
        return bytes(response.content)

    def create(self, folder: str, kind: str, title: str, **fields: Any) -> str:
        """Returns the path of a new item within the site."""
        item = self.send("POST", folder, {"@type": kind, "title": title, **fields}).json()
        return str(item["@id"]).removeprefix(self.site)


def upload(name: str, media_type: str, content: bytes) -> Json:
    data = base64.b64encode(content).decode()
    return {"filename": name, "content-type": media_type, "encoding": "base64", "data": data}


def picture(name: str, image: Any) -> Json:
    content = io.BytesIO()
    image.save(content, "PNG")
    return upload(name, "image/png", content.getvalue())


def html(text: str) -> Json:
    return {"data": f"<p>{text}</p>", "content-type": "text/html", "encoding": "utf-8"}


def fill_classic(site: str) -> None:
    """Makes /news, with four folders of eleven items, and some relations, versions and roles."""
    admin, noise = User(site), random.Random(1)
    admin.send("PATCH", "/@registry", DISCUSSION_IS_ON)
    outside = admin.create("", "Document", "Outside")
    admin.create("", "Document", "Later")
    news = admin.create("", "Folder", "News")
    for n in range(4):
        folder = admin.create(news, "Folder", f"Year {n}")
        for k in range(9):
            admin.create(folder, "Document", f"Page {k}", text=html(f"Grüße, 世界 {n} {k}"), allow_discussion=True)
        image = picture("picture.png", Image.new("RGB", (640, 480), (50 * n, 0, 0)))
        admin.create(folder, "Image", "Picture", id="picture.png", image=image)
        file = upload("n.bin", "application/octet-stream", noise.randbytes(300_000 * n + 1))
        admin.create(folder, "File", "Notes", id="n.bin", file=file)

    page = news + "/year-0/page-"
    for source, target in (outside, page + "0"), (page + "1", outside), (page + "2", page + "3"):
        admin.send("PATCH", source, {"relatedItems": [target]})
    for title in "Second", "Third":
        admin.send("PATCH", page + "4", {"title": title})
    admin.send("POST", page + "5/@comments", {"text": "A comment"})
    admin.send("POST", page + "6/@workflow/publish")
    admin.send("POST", page + "7/@sharing", {"entries": [{"id": "editor", "type": "user", "roles": {"Editor": True}}]})


def blocks(choice: random.Random) -> Json:
    """Returns the fields of a page of Volto. As in Volto, the ids of its blocks are random."""
    page: list[Json] = [{"@type": "title"}]
    for text in choice.sample(PARAGRAPHS, choice.randrange(2, 9)):
        page.append({"@type": "slate", "plaintext": text, "value": [{"type": "p", "children": [{"text": text}]}]})
    ids = [str(uuid.UUID(int=choice.getrandbits(128))) for _ in page]
    return {"blocks": dict(sorted(zip(ids, page, strict=True))), "blocks_layout": {"items": ids}}


def fill_volto(site: str) -> dict[str, str]:
    """Lets editors whose user ids are UUIDs write pages. Returns the login of the last editor of each path."""
    admin, choice = User(site), random.Random(2)
    admin.send("PATCH", "/@registry", {"plone.use_uuid_as_userid": True, **DISCUSSION_IS_ON})
    logins, user_ids = ["author", "reviewer", "visitor"], {}
    for login in logins + [f"member{n}" for n in range(40)]:  # more than one bucket holds
        roles = ["Manager"] if login in logins else ["Member"]
        user = {"username": login, "email": f"{login}@example.org", "password": PASSWORD, "roles": roles}
        user_ids[login] = admin.send("POST", "/@users", user).json()["id"]
    author, reviewer, visitor = (User(site, login, PASSWORD) for login in logins)

    paths, pages, photos = [], [], []
    for n in range(3):
        folder = author.create("", "Document", f"Section {n}", **blocks(choice))
        written = [author.create(folder, "Document", f"Article {k}", **blocks(choice)) for k in range(35)]
        pages += written
        paths += [folder, *written]
        for k in range(8):
            photo = picture(f"photo-{k}.png", Image.frombytes("RGB", (420, 280), choice.randbytes(420 * 280 * 3)))
            photos.append(author.create(folder, "Image", f"Photo {k}", id=f"photo-{k}.png", image=photo))
            report = upload(f"report-{k}.pdf", "application/pdf", choice.randbytes(choice.randrange(400_000)))
            paths.append(author.create(folder, "File", f"Report {k}", id=f"report-{k}.pdf", file=report))
    last_editors = dict.fromkeys(paths + photos, author.login)

    for page in pages[::3]:
        reviewer.send("PATCH", page, blocks(choice))
        reviewer.send("POST", page + "/@workflow/publish")
        last_editors[page] = reviewer.login

    time.sleep(PAUSE)
    for path in photos:  # Plone stores a scale when it is first viewed
        for scale in "preview", "mini", "thumb", "tile", "icon":
            visitor.download(f"{path}/@@images/image/{scale}")
    for page in pages[::10]:  # the edit form is opened, and cancelled
        visitor.send("POST", page + "/@lock")
        visitor.send("DELETE", page + "/@lock")
    reviewer.send("DELETE", "/section-2/report-4.pdf")
    del last_editors["/section-2/report-4.pdf"]
    last_editors["/section-2"] = reviewer.login  # Plone sets the modification date of a folder that loses an item
    reviewer.send("DELETE", "/@users/" + user_ids["member17"])
    return last_editors


def answers(site: str, last_editors: dict[str, str]) -> list[Json]:
    """Returns for each item its path, type, title, last editor, members, paragraphs, and the SHA-256 of its file."""
    admin, items = User(site), []
    for path, editor in last_editors.items():
        item = admin.get(path + "?b_size=1000")
        ordered = [item["blocks"][block] for block in item.get("blocks_layout", {}).get("items", [])]
        answer = {
            "path": "/Volto" + path, "type": item["@type"], "title": item["title"], "editor": editor,
            "members": [member["@id"].rpartition("/")[2] for member in item.get("items", [])],
            "paragraphs": [block["plaintext"] for block in ordered if "plaintext" in block],
        }
        for field in "file", "image":
            if item.get(field):
                answer["sha256"] = hashlib.sha256(admin.download(f"{path}/@@download/{field}")).hexdigest()
        items.append(answer)
    return items
