"""The tables of the three databases."""

import os

from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker


def sessions(database: str) -> sessionmaker[Session]:
    url = os.environ[f"SHOP_{database.upper()}"]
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
