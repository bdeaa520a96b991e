"""The tables of the three databases. As a program, it creates and fills them."""

import os

from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker

from handfast import barrier, fence


def sessions(database: str) -> sessionmaker[Session]:
    url = os.environ[f"SHOP_{database.upper()}"].replace("postgres:", "postgresql+psycopg:", 1)
    return sessionmaker(create_engine(url, pool_pre_ping=True))


class Stock(DeclarativeBase):
    pass


class Item(Stock):
    __tablename__ = "item"
    name: Mapped[str] = mapped_column(primary_key=True)
    price: Mapped[int]
    count: Mapped[int]


class Orders(DeclarativeBase):
    pass


class Order(Orders):
    __tablename__ = "orders"
    id: Mapped[str] = mapped_column(primary_key=True)
    item: Mapped[str]
    count: Mapped[int]
    total: Mapped[int]
    booked: Mapped[bool] = mapped_column(default=False)


class Revenue(Orders):
    __tablename__ = "revenue"
    id: Mapped[int] = mapped_column(primary_key=True)
    total: Mapped[int]


class Payments(DeclarativeBase):
    pass


class Card(Payments):
    __tablename__ = "card"
    name: Mapped[str] = mapped_column(primary_key=True)
    credit: Mapped[int]


class Receipt(Payments):
    __tablename__ = "receipt"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[str]


if __name__ == "__main__":
    with sessions("stock").begin() as db:
        Stock.metadata.create_all(db.connection())
        barrier.install(db)
        db.add(Item(name="book", price=12, count=1000))
    with sessions("orders").begin() as db:
        Orders.metadata.create_all(db.connection())
        barrier.install(db)
        fence.install(db)
        db.add(Revenue(id=1, total=0))
    with sessions("payments").begin() as db:
        Payments.metadata.create_all(db.connection())
        barrier.install(db)
        db.add_all([Card(name="alice", credit=10_000), Card(name="bob", credit=20)])
