"""Requests of the Django example that change their session's key after another request has done something."""

from app import SessionStore, auth, sojourn
from asgiref.sync import async_to_sync

for cycle in SessionStore.cycle_key, async_to_sync(SessionStore.acycle_key):
    for meanwhile, left in ("PING", 1), ("SOJOURN.REVOKE dee", 0), ("SOJOURN.LOGOUT dee EXCEPT other", 0):
        session = SessionStore()
        session[auth.SESSION_KEY] = "dee"
        session.save()
        old_key = session.session_key
        sojourn.execute_command(*meanwhile.split())
        cycle(session)
        session.save()
        assert session.session_key != old_key
        assert len(sojourn.execute_command("SOJOURN.SESSIONS", "dee")) == left, meanwhile
