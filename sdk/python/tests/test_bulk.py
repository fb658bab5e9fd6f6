"""The cost of a write does not grow with the objects that its transaction has already changed."""

import cProfile
import pstats

import pytest
import sqlalchemy as sa
from sqlalchemy import orm

from postrider import Event, Outbox


class Change(orm.declarative_base()):
    __tablename__ = "changes"
    n = sa.Column(sa.Integer, primary_key=True)


@pytest.mark.parametrize("routes", [False, True])
def test_a_write_does_not_visit_flushed_objects(sqlite, routes):
    def calls_of_a_write():
        with cProfile.Profile() as profile:
            Outbox().write(session, Event("t", None))
        return pstats.Stats(profile).total_calls

    engine = sa.create_engine(sqlite.alchemy_url(), poolclass=sa.NullPool)
    with orm.Session(engine, binds={Change: engine} if routes else None) as session, session.begin():
        calls_of_a_write()
        before = calls_of_a_write()
        session.add_all(changes := [Change(n=n) for n in range(1000)])
        session.flush()
        assert calls_of_a_write() < before + len(changes) / 2
