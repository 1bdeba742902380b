"""Books money exactly once with SQLAlchemy. The variables PGHOST, PGUSER and PGDATABASE select the database."""

from sqlalchemy import create_engine, update
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

from agenthub import App, SyncJob

app = App()
engine = create_engine("postgresql+psycopg://", pool_pre_ping=True)
Session = sessionmaker(engine)


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "accounts"
    name: Mapped[str] = mapped_column(primary_key=True)
    euros: Mapped[int]


class Booking(Base):
    __tablename__ = "bookings"
    step_key: Mapped[str] = mapped_column(primary_key=True)
    account: Mapped[str]
    euros: Mapped[int]


def book(step_key: str, account: str, euros: int) -> None:
    with Session.begin() as db:
        booking = insert(Booking).values(step_key=step_key, account=account, euros=euros)
        is_new = db.scalar(booking.on_conflict_do_nothing().returning(Booking.step_key))
        if is_new:
            db.execute(update(Account).where(Account.name == account).values(euros=Account.euros + euros))


@app.handler("type:credit")
def credit(account: str, job: SyncJob) -> str:
    """Credits 5 euros at once, and 40 more after an approval."""
    job.step("voucher", lambda: book(job.step_key, account, 5))
    if not job.ask("Refund 40 euros?", answer=bool, answerers=["group:clerks"]):
        return "refused"
    job.step("refund", lambda: book(job.step_key, account, 40))
    return "refunded"
