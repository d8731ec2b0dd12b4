import os

SECRET_KEY = "test"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["willow_client.django", "shop"]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["DATABASE_HOST"],
        "PORT": 5432,
        "USER": "willow",
        "NAME": os.environ.get("DATABASE_NAME", "shop"),
        "CONN_MAX_AGE": None,
        "CONN_HEALTH_CHECKS": True,
    }
}
DATABASES["other"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
TASKS = {
    "default": {
        "BACKEND": "willow_client.django.backend.WillowBackend",
        "QUEUES": ["default", "urgent"],
        "OPTIONS": {"TASK_DEFAULTS": {"retries": 1}},
    }
}
