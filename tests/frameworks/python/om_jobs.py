"""Redis OM: models as hashes and as JSON, and their queries."""

from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator

import work

WORKERS: list[list[str]] = []


class Address(EmbeddedJsonModel, index=True):
    city: str = Field(index=True)


class Customer(JsonModel, index=True):
    email: str = Field(index=True)
    age: int = Field(index=True, sortable=True)
    about: str = Field(index=True, full_text_search=True)
    skills: list[str] = Field(index=True)
    address: Address


class Order(HashModel, index=True):
    number: int = Field(index=True)


def check() -> None:
    Migrator().run()
    for number in range(100):
        submit(number)
    found = Customer.find((Customer.age < 7) & ~(Customer.address.city == "City 0") & (Customer.skills << ["rust"]))
    assert [customer.age for customer in found.sort_by("-age").all()] == [5, 4, 2, 1]
    assert Customer.find(Customer.about % "paint").count() == 100
    Order.find(Order.number >= 50).delete()
    assert len(Order.find().all()) == 50


def submit(number: int) -> None:
    email, address = f"user.{number}@example.com", Address(city=f"City {number % 3}")
    customer = Customer(email=email, age=number, about="likes painting", skills=["rust", "sql"], address=address).save()
    assert Customer.find(Customer.email == email).first() == customer
    order = Order(number=number).save()
    assert Order.find(Order.number == number).all() == [order]
    work.note("om", number)
