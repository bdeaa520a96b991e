"""Migration tools leave Handfast's tables alone."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

import handfast.alembic
from handfast import Branches, ReadModel, barrier, fence, outbox_table, sql

PAGE = Path(__file__).parents[3] / "docs/reference/python.md"

MANAGE = """
import django, pymysql
from django.conf import settings
from django.core.management import call_command
pymysql.install_as_MySQLdb()
settings.configure(DATABASES={{"default": {!r}}}, INSTALLED_APPS=["shop"])
django.setup()
call_command("migrate", verbosity=0)
call_command("makemigrations", "--check", verbosity=0)
call_command("flush", "--no-input")
call_command("inspectdb")
"""


@pytest.fixture
def handfast_resources(database):
    return {"db": database.url}


def test_alembic_proposes_to_drop_only_the_applications_tables(hf, database):
    database.run("CREATE TABLE old (n int)")
    insert = "INSERT INTO old VALUES (1)"
    hf.submit(Branches().step("a", "db", sql(insert)).sql("b", "db", insert), ack="applied")
    engine = sa.create_engine(database.sqlalchemy(), poolclass=sa.NullPool)
    ReadModel(hf, "model", engine, lambda *_: None).catch_up()
    with engine.begin() as connection:
        barrier.install(connection)
        fence.install(connection)
        outbox_table.install(connection)

    def changed(**options):
        with engine.connect() as connection:
            context = MigrationContext.configure(connection, opts=options)
            changes = compare_metadata(context, sa.MetaData())
        return {getattr(item, "table", item).name for _, item in changes}

    assert changed() == {"old", *handfast.alembic.TABLES}
    assert changed(include_name=handfast.alembic.include_name) == {"old"}
    assert changed(include_object=handfast.alembic.include_object) == {"old"}


def test_the_manuals_migration_for_django_creates_tables_that_stay(database, tmp_path):
    section = PAGE.read_text().split("\n## Migrations\n")[1].split("\n## ")[0]
    migrations = tmp_path / "shop/migrations"
    migrations.mkdir(parents=True)
    for name in ("shop/__init__.py", "shop/models.py", "shop/migrations/__init__.py"):
        (tmp_path / name).touch()
    code = re.findall(r"```python\n(.*?)```", section, re.DOTALL)[-1]
    (migrations / "0001_handfast.py").write_text(code)
    command = [sys.executable, "-c", MANAGE.format(database.django())]
    models = subprocess.check_output(command, cwd=tmp_path, text=True)
    assert re.search(r"managed = False\s+db_table = 'handfast_barrier'", models)
    assert database.run("SELECT * FROM handfast_fence") == []
