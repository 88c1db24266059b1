"""walrus: streams and consumer groups, models with indexes, and containers that are made of scripts."""

import walrus


def streams(db):
    stream = db.Stream("events")
    for n in range(1, 8):
        stream.add({"n": n}, id=f"{n}-0")
    del stream["3-0"]
    print(len(stream), stream["2-0":"5-0"], stream.read(count=1, last_id="5-0"))
    ann = db.consumer_group("workers", ["events"], consumer="ann")
    ann.create()
    bob = ann.consumer("bob")
    print(ann.read(count=3), bob.read(count=1, block=10))
    print(ann.events.ack("1-0"), bob.events.claim("2-0"))
    print([(p["message_id"], p["consumer"], p["times_delivered"]) for p in ann.events.pending()])
    print(stream.trim(2, approximate=False), stream.groups_info(), ann.destroy())


def models(db):
    class Note(walrus.Model):
        __database__ = db
        text = walrus.TextField(fts=True)
        stars = walrus.IntegerField(index=True)

    for stars, text in enumerate(["red apples", "green apples", "red wine"]):
        Note.create(text=text, stars=stars)
    for query in [Note.stars >= 1, Note.text.search("red AND apple")]:
        print([note.text for note in Note.query(query, order_by=Note.stars.desc())])


def main(port):
    db = walrus.Database(port=port)
    streams(db)
    models(db)
    array = db.Array("array")
    array.extend(["a", "b", "c"])
    with db.lock("lock", ttl=10000):
        print(array.pop(1), list(array))
